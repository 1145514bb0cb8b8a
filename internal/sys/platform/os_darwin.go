package platform

import "golang.org/x/sys/unix"

const (
	unreadRequest  = 0x4004667f // FIONREAD, which package unix lacks
	getModeRequest = unix.TIOCGETA
	setModeRequest = unix.TIOCSETA
	uptimeClock    = unix.CLOCK_MONOTONIC_RAW // on macOS it keeps running during sleep
)

// Datasync makes a file's contents durable. On macOS, fsync leaves them in the drive's cache, and only F_FULLFSYNC flushes that.
func Datasync(fd uintptr) error {
	return uninterrupted(func() error {
		_, err := unix.FcntlInt(fd, unix.F_FULLFSYNC, 0)
		if err == unix.ENOTSUP { // network file systems, for which fsync is the strongest call
			return unix.Fsync(int(fd))
		}
		return err
	})
}

// BootID returns a string that changes whenever the machine restarts, or "" if there is none.
func BootID() string {
	id, _ := unix.Sysctl("kern.bootsessionuuid")
	return id
}

// blockBytes returns the unit of the block counts.
func blockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Bsize) }

// TotalMemory returns the size of the machine's RAM in bytes, or 0 if it is unknown.
func TotalMemory() uint64 {
	bytes, _ := unix.SysctlUint64("hw.memsize")
	return bytes
}
