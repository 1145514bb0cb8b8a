package compare

import (
	"cmp"
	"fmt"

	"golang.org/x/sys/unix"
)

// fileSystem returns the type of the file system that holds dir.
func fileSystem(dir string) string {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return "unknown"
	}
	names := map[int64]string{
		unix.EXT4_SUPER_MAGIC:      "ext4",
		unix.XFS_SUPER_MAGIC:       "xfs",
		unix.BTRFS_SUPER_MAGIC:     "btrfs",
		unix.TMPFS_MAGIC:           "tmpfs, which keeps nothing: syncs cost nothing here",
		unix.OVERLAYFS_SUPER_MAGIC: "overlayfs",
		0x2fc12fc1:                 "zfs",
	}
	return cmp.Or(names[int64(s.Type)], fmt.Sprintf("%#x", s.Type))
}
