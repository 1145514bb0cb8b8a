//go:build !portable

package auth

import (
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"dmalloc/message"
)

// connection returns both ends of a TCP connection whose dialing socket belongs to uid.
func connection(t testing.TB, listen, dial string, uid int) (dialed, accepted net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(listen, "0"))
	if err != nil {
		t.Skip(err) // no IPv6
	}
	defer l.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // the thread ends with the goroutine, and its uid with it
		if err = unix.Setfsuid(uid); err == nil {
			dialed, err = net.Dial("tcp", net.JoinHostPort(dial, strconv.Itoa(l.Addr().(*net.TCPAddr).Port)))
		}
	}()
	if <-done; err == nil {
		accepted, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = dialed.Close(), accepted.Close() })
	return dialed, accepted
}

func TestSameUser(t *testing.T) {
	for _, c := range [][2]string{{"127.0.0.1", "127.0.0.1"}, {"127.0.0.2", "127.0.0.2"}, {"::1", "::1"}, {"::", "127.0.0.1"}, {"::", "::1"}} {
		t.Run(c[1]+" to "+c[0], func(t *testing.T) {
			dialed, accepted := connection(t, c[0], c[1], os.Geteuid())
			if !SameUser(dialed) || !SameUser(accepted) {
				t.Errorf("the dialer says %v, the listener %v", SameUser(dialed), SameUser(accepted))
			}
		})
	}
}

// AUTH3. The kernel may report uid 0 for a closed socket, whose last requests can still be read.
func TestOtherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can create another user's socket")
	}
	dialed, accepted := connection(t, "127.0.0.1", "127.0.0.1", 65534)
	if SameUser(accepted) {
		t.Error("another user's socket passes as root's")
	}
	_ = dialed.Close()
	if _, _ = io.ReadAll(accepted); CheckOwner(LocalCaller(accepted)) == nil {
		t.Error("another user's closed socket passes as root's")
	}
}

// AUTH5
func TestOwnerAndRootAreAdmitted(t *testing.T) {
	for peer, want := range map[message.Caller]error{
		message.AdminCaller:      nil,
		message.UnixCaller(0):    nil,
		message.UnixCaller(1000): ErrOtherUser,
		message.AnyCaller:        ErrUnknownUser,
	} {
		if got := CheckOwner(peer); got != want {
			t.Errorf("caller %d: got %v, want %v", peer, got, want)
		}
	}
	if !IdentifiesUsers() {
		t.Error("the kernel does not identify this process")
	}
}

// A program such as nc shuts down its writing half once it has sent its request.
func TestHalfClosedSocketKeepsItsUser(t *testing.T) {
	dialed, accepted := connection(t, "127.0.0.1", "127.0.0.1", os.Geteuid())
	if err := dialed.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if _, _ = io.ReadAll(accepted); !SameUser(accepted) || !SameUser(dialed) {
		t.Errorf("the dialer says %v, the listener %v", SameUser(dialed), SameUser(accepted))
	}
}

// Java reaches IPv4 addresses through IPv6 sockets.
func TestSocketWithMappedAddress(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Skip(err) // no IPv6
	}
	defer unix.Close(fd)

	to := l.Addr().(*net.TCPAddr).AddrPort()
	if err := unix.Connect(fd, &unix.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())}); err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	if !SameUser(accepted) {
		t.Error("the socket's user is not identified")
	}
}

// BenchmarkLocalCaller measures what the check adds to each connection.
func BenchmarkLocalCaller(b *testing.B) {
	_, accepted := connection(b, "127.0.0.1", "127.0.0.1", os.Geteuid())
	for b.Loop() {
		LocalCaller(accepted)
	}
}

// AUTH3: a peer on another machine may use the port of one of our listeners.
func TestListenerIsNoPeer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if uid, ok := socketOwner(l.Addr().(*net.TCPAddr), &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}); ok {
		t.Errorf("a connection that does not exist belongs to uid %d", uid)
	}
}
