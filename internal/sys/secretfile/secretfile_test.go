//go:build unix

package secretfile

import (
	"io/fs"
	"syscall"
	"testing"
	"testing/fstest"
)

func TestPrivate(t *testing.T) {
	for _, c := range []struct {
		mode     fs.FileMode
		uid, gid uint32
		want     bool
	}{
		{0o600, 1000, 1000, true},
		{0o400, 0, 0, true},
		{0o440, 0, 10001, true},
		{0o640, 0, 999, true},
		{0o640, 0, 0, false},
		{0o640, 1000, 100, false},
		{0o660, 0, 999, false},
		{0o644, 0, 999, false},
		{0o604, 1000, 1000, false},
	} {
		info, err := fstest.MapFS{"key": {Mode: c.mode, Sys: &syscall.Stat_t{Uid: c.uid, Gid: c.gid}}}.Stat("key")
		if err != nil {
			t.Fatal(err)
		}
		if got := Private(info); got != c.want {
			t.Errorf("mode %04o, owner %d:%d: got %t", c.mode, c.uid, c.gid, got)
		}
	}
}
