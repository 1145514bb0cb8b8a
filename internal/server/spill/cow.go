package spill

import (
	"os"

	"golang.org/x/sys/unix"
)

// Constants that package unix lacks.
const (
	flagCompress = 0x00000004 // FS_COMPR_FL
	flagNoCOW    = 0x00800000 // FS_NOCOW_FL
	zfsMagic     = 0x2fc12fc1
)

// overwriteInPlace turns off copy-on-write for a file that is still empty, and reports whether overwrites now need no new
// disk space. With copy-on-write a reservation covers only the first write of a page, so SPILL1 would not hold.
func overwriteInPlace(file *os.File) bool {
	fd := int(file.Fd())
	var s unix.Statfs_t
	if unix.Fstatfs(fd, &s) != nil {
		return true // nothing suggests otherwise
	}
	switch uint32(s.Type) {
	case unix.BTRFS_SUPER_MAGIC:
		flags, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
		// Compression can be inherited from the directory, and it requires copy-on-write. Some kernels also check the
		// new flags against the old ones, so it is turned off in a step of its own.
		flags &^= flagCompress
		return err == nil && unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags)) == nil &&
			unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags|flagNoCOW)) == nil
	case zfsMagic, unix.BCACHEFS_SUPER_MAGIC:
		return false
	}
	return true
}

// CopyOnWrite reports whether the file system needs new space for every overwrite. A full disk then ends the process.
func (f *File) CopyOnWrite() bool { return f.copyOnWrite }
