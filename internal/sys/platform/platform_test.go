//go:build unix

package platform

import (
	"bytes"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// These tests hold for both implementations. CI runs them with and without the tag "portable".

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func pipe(t *testing.T) (r, w *os.File) {
	r, w, err := os.Pipe()
	check(t, err)
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	return r, w
}

func TestReadable(t *testing.T) {
	for _, lowest := range []int{0, 1024} { // select(2) cannot watch the second
		first, firstWriter := pipe(t)
		second, secondWriter := pipe(t)
		fd, err := unix.FcntlInt(second.Fd(), unix.F_DUPFD_CLOEXEC, lowest)
		if err != nil {
			t.Skipf("cannot open descriptor %d: %v", lowest, err)
		}
		defer unix.Close(fd)
		expect := func(timeout time.Duration, want int) {
			t.Helper()
			got, err := Readable(timeout, int(first.Fd()), fd)
			for err == unix.EINTR {
				got, err = Readable(timeout, int(first.Fd()), fd)
			}
			if got != want || err != nil {
				t.Errorf("Readable(%v) = %d, %v; want %d", timeout, got, err, want)
			}
		}
		expect(0, -1)
		expect(time.Millisecond, -1)
		_, err = secondWriter.WriteString("x")
		check(t, err)
		expect(Forever, 1)
		check(t, firstWriter.Close())
		expect(Forever, 0)
	}
}

func TestSockets(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	check(t, err)
	defer near.Close()
	far, err := l.Accept()
	check(t, err)
	defer far.Close()
	on := func(c net.Conn, f func(fd uintptr) bool) (ok bool) {
		raw, err := c.(syscall.Conn).SyscallConn()
		check(t, err)
		check(t, raw.Control(func(fd uintptr) { ok = f(fd) }))
		return ok
	}
	if on(far, PeerClosed) {
		t.Error("an idle connection is reported as closed")
	}
	if !on(near, func(fd uintptr) bool { return WriteNow(fd, []byte("hello")) == 5 }) {
		t.Error("an empty socket did not accept 5 bytes")
	}
	eventually(t, "5 bytes are unread", func() bool {
		return on(far, func(fd uintptr) bool { n, _ := Unread(fd); return n == 5 })
	})
	if on(far, PeerClosed) {
		t.Error("a connection with unread data is reported as closed")
	}
	if n, err := far.Read(make([]byte, 8)); n != 5 {
		t.Errorf("read %d bytes, %v; want 5", n, err)
	}
	huge := make([]byte, 64<<20)
	if !on(far, func(fd uintptr) bool { return WriteNow(fd, huge) < len(huge) }) {
		t.Error("a socket that nobody reads accepted 64 MiB")
	}
	check(t, near.Close())
	eventually(t, "the peer is reported as closed", func() bool { return on(far, PeerClosed) })
}

func TestAllocateExtendsAFileAndKeepsItsData(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	check(t, err)
	defer f.Close()
	_, err = f.WriteString("data")
	check(t, err)
	const n = 2<<20 + 1
	if err := Allocate(f.Fd(), 4, n); errors.Is(err, errors.ErrUnsupported) {
		t.Skip("this file system cannot allocate space")
	} else {
		check(t, err)
	}
	Preallocate(f.Fd(), 4+n, 4096)
	check(t, Datasync(f.Fd()))
	got, err := os.ReadFile(f.Name())
	check(t, err)
	if !bytes.Equal(got, append([]byte("data"), make([]byte, n)...)) {
		t.Errorf("the file has %d bytes, want its data and %d zeros", len(got), n)
	}
}

func TestDatasyncReportsFailure(t *testing.T) {
	if err := Datasync(^uintptr(0)); err != unix.EBADF {
		t.Errorf("got %v, want EBADF", err)
	}
}

func TestStopAndKillAChild(t *testing.T) {
	cmd := exec.Command("sleep", "600")
	cmd.SysProcAttr = ChildAttr()
	check(t, cmd.Start())
	defer func() { _ = cmd.Process.Kill() }()
	stopped := func() bool {
		is, err := Stopped(cmd.Process.Pid)
		check(t, err)
		return is
	}
	if stopped() {
		t.Error("a running child is reported as stopped")
	}
	check(t, cmd.Process.Signal(syscall.SIGSTOP))
	eventually(t, "the child is stopped", stopped)
	KillChildren(cmd.Process.Pid)
	if err := cmd.Wait(); cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Errorf("the child ended with %v, want SIGKILL", err)
	}
	if !stopped() {
		t.Error("a caller would keep waiting for a child that no longer exists")
	}
}

func TestResidentCountsTouchedMemory(t *testing.T) {
	b := bytes.Repeat([]byte{1}, 32<<20)
	if all, mapped := Resident(); all-mapped < uint64(len(b)) {
		t.Errorf("resident %d, mapped %d, with %d bytes in use", all, mapped, bytes.Count(b, []byte{1}))
	}
}

func TestSyncTemporary(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	ordinary := false
	if err := SyncTemporary(f.Fd(), func() error { ordinary = true; return nil }); err != nil || ordinary != Native {
		t.Errorf("error %v; the ordinary sync ran: %v, want %v", err, ordinary, Native)
	}
	if !Native && SyncTemporary(^uintptr(0), nil) == nil {
		t.Error("the sync of an invalid descriptor succeeded")
	}
}
