//go:build long

package deadpeer

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pair returns a watched connection and its peer. The deadline only ends a test that hangs.
func pair(t *testing.T) (near, far *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	defer l.Close()
	near, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	check(t, err)
	far, err = l.AcceptTCP()
	check(t, err)
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	t.Cleanup(Watch(near))
	check(t, errors.Join(far.SetKeepAlive(false), near.SetDeadline(time.Now().Add(2*time.Minute))))
	return near, far
}

// powerOff makes a socket drop every packet, so that not even its kernel answers.
func powerOff(t *testing.T, c *net.TCPConn) {
	raw, err := c.SyscallConn()
	check(t, err)
	check(t, raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET}})
	}))
	check(t, err)
}

func TestOnlyDeadPeersAreDisconnected(t *testing.T) {
	const size = 32 << 20 // more than the sockets buffer
	sender, paused := pair(t)
	sent := make(chan error, 1)
	go func() {
		_, err := sender.Write(make([]byte, size))
		sent <- errors.Join(err, sender.Close())
	}()
	quiet, alive := pair(t)

	dead := map[int]*net.TCPConn{}
	for _, unacknowledged := range []int{0, 1, 1000} {
		near, far := pair(t)
		powerOff(t, far)
		_, err := near.Write(make([]byte, unacknowledged))
		check(t, err)
		dead[unacknowledged] = near
	}
	for unacknowledged, c := range dead {
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("with %d unacknowledged bytes, a read from a dead peer returned %v", unacknowledged, err)
		}
	}

	// The live peers have been quiet for longer than the dead ones.
	if n, err := io.Copy(io.Discard, paused); n != size || errors.Join(err, <-sent) != nil {
		t.Errorf("the paused peer received %d of %d bytes: %v", n, size, err)
	}
	_, err := alive.Write([]byte{1})
	check(t, err)
	_, err = quiet.Read(make([]byte, 1))
	check(t, err)
}
