package memdir

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
)

// New is like t.TempDir, but puts the directory in memory if /dev/shm has at least 2 GiB free.
func New(t testing.TB) string {
	const root, enough = "/dev/shm", 2 << 30
	var fs unix.Statfs_t
	if unix.Statfs(root, &fs) != nil {
		return t.TempDir()
	}
	if free, _ := platform.DiskSpace(&fs); free < enough {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(root, "dmalloc-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
