package platform

import (
	"testing"

	"golang.org/x/sys/unix"
)

// virtiofs, for example, prefers transfers that are much larger than its blocks.
func TestDiskSpaceIgnoresTransferSize(t *testing.T) {
	if free, total := DiskSpace(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Bavail: 2, Bfree: 3, Blocks: 5}); free != 2*4096 || total != 5*4096 {
		t.Errorf("%d of %d bytes are free, want 2 of 5 blocks of 4096", free, total)
	}
}
