package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"syscall"
	"testing"

	"dmalloc/internal/transport/auth"
)

func TestThreads(t *testing.T) {
	for _, c := range []struct {
		allowed, processors int
		spill               bool
		want                int
	}{{64, 64, false, 4}, {2, 64, false, 2}, {1, 1, false, 2}, {2, 2, true, 8}, {2, 64, true, 4}, {16, 64, true, 8}} {
		if got := threadsFor(c.allowed, c.processors, c.spill); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(13)) // as the runtime does for the variable
	t.Setenv("GOMAXPROCS", "13")
	if limitThreads(""); runtime.GOMAXPROCS(0) != 13 {
		t.Error("GOMAXPROCS was not respected")
	}
}

// DAEMON6
func TestDiskErrorsAreFailures(t *testing.T) {
	for errno, want := range map[syscall.Errno]bool{syscall.ENOSPC: true, syscall.EROFS: true, syscall.EIO: true, syscall.EACCES: false, syscall.ENOTDIR: false} {
		if _, got := errors.AsType[Failure](failureIfDisk(&fs.PathError{Err: errno}, errno)); got != want {
			t.Errorf("%v: Failure is %t", errno, got)
		}
	}
}

func TestReloadRevokesTokensThatAPeerAlsoShared(t *testing.T) {
	list := func(tokens ...string) (all [][]byte) {
		for _, token := range tokens {
			all = append(all, new(auth.KeyOf(token))[:])
		}
		return all
	}
	got := withInherited(list("kept", "new"), list("kept", "revoked"), list("kept", "revoked", "kept", "revoked", "inherited"))
	if fmt.Sprint(got) != fmt.Sprint(list("kept", "new", "inherited")) {
		t.Errorf("got %x", got)
	}
}
