package platform

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	unreadRequest  = unix.TIOCINQ
	getModeRequest = unix.TCGETS
	setModeRequest = unix.TCSETS
	uptimeClock    = unix.CLOCK_BOOTTIME
)

// Datasync makes a file's contents durable, together with the metadata that is needed to read them.
func Datasync(fd uintptr) error {
	return uninterrupted(func() error { return unix.Fdatasync(int(fd)) })
}

// BootID returns a string that changes whenever the machine restarts, or "" if there is none.
func BootID() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
}

// blockBytes returns the unit of the block counts. On Linux, Bsize is only the preferred size of a transfer.
func blockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Frsize) }
