package platform

import (
	"fmt"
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

// TotalMemory returns the size of the machine's RAM in bytes, or 0 if it is unknown.
func TotalMemory() uint64 {
	text, _ := os.ReadFile("/proc/meminfo")
	var kib uint64
	_, _ = fmt.Sscanf(string(text), "MemTotal: %d kB", &kib)
	return kib << 10
}
