package delay

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func injector(t *testing.T) *Injector {
	// Unknown flags and an invalid filter both give EINVAL, so ask without a filter. A kernel that knows the flags gives EFAULT.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, 0); errno != unix.EFAULT {
		t.Skipf("this system lacks the seccomp notifications of Linux 5.19: %v", errno)
	}
	in, err := New(Conditions{RoundTrip: time.Millisecond, Sync: 2 * time.Millisecond})
	if errors.Is(err, unix.EBUSY) {
		t.Skip("another program, such as a container runtime, receives this process's seccomp notifications")
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(in.Close)
	return in
}

func TestOnlySyncsAreDelayed(t *testing.T) {
	in := injector(t)
	f, err := os.Create(t.TempDir() + "/file")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	write := func(flags int) func() error {
		return func() error { _, err := unix.Pwritev2(int(f.Fd()), [][]byte{{1}}, 0, flags); return err }
	}
	for name, c := range map[string]struct {
		call func() error
		want int64
	}{
		"fsync":         {f.Sync, 1},
		"fdatasync":     {func() error { return unix.Fdatasync(int(f.Fd())) }, 1},
		"synced write":  {write(unix.RWF_DSYNC), 1},
		"plain write":   {write(0), 0},
		"child process": {exec.Command("sync", f.Name()).Run, 1},
	} {
		err := in.Do(c.call)
		if got := in.Syncs.Swap(0); err != nil || got != c.want {
			t.Errorf("%s: %d syncs were delayed, want %d; %v", name, got, c.want, err)
		}
	}
	if err := f.Sync(); err != nil || in.Syncs.Load() != 0 {
		t.Errorf("another thread's sync was delayed, or failed: %v", err)
	}
}

func TestProxyDeliversEverythingBeforeItCloses(t *testing.T) {
	in, want := injector(t), make([]byte, 1<<20)
	rand.Read(want)
	address, err := in.listen(func(c net.Conn) { _, _ = c.Write(want) })
	if err == nil {
		address, err = in.Proxy(address)
	}
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, want) {
		t.Errorf("received %d of %d bytes, or different ones; %v", len(got), len(want), err)
	}
}

// DELAY1 is a lower bound, which holds on a machine of any speed.
func TestNothingPassesEarly(t *testing.T) {
	in := injector(t)
	got, err := in.Measure(t.TempDir())
	if t.Logf("%+v", got); err != nil || got.RoundTrip < in.RoundTrip || got.Sync < in.Sync {
		t.Errorf("want at least %+v; %v", in.Conditions, err)
	}
}
