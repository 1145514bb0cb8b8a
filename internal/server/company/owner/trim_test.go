//go:build linux

package owner

import (
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
)

// The log files of earlier starts occupy only as much disk space as their contents need.
func TestOldLogsAreTrimmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		const starts = 4
		for range starts {
			h, r, _, err := openSingleNode(singleNodeConfig(dir))
			if err != nil {
				t.Fatal(err)
			}
			awaitCaughtUp(t, r)
			propose(r, 1, 100)
			h.Close()
		}
		logs, large := 0, 0
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".log" {
				return err
			}
			var stat syscall.Stat_t
			if err := syscall.Stat(path, &stat); err != nil {
				return err
			}
			if logs++; stat.Blocks*512 > stat.Size+(1<<20) {
				large++
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		// The last start's log still has its reservation, unless the file system reserves no space.
		if logs < starts || large > 1 {
			t.Errorf("of %d logs %d take more of the disk than they hold", logs, large)
		}
	})
}
