//go:build unix

package platform

import (
	"time"

	"golang.org/x/sys/unix"
)

// Usage is the resource use of a process.
type Usage struct {
	CPU           time.Duration
	Read, Written uint64 // bytes, of files and sockets
	Resident      uint64 // bytes
}

// DiskSpace returns the bytes of a file system that are available to ordinary users, and its size.
func DiskSpace(s *unix.Statfs_t) (free, total uint64) {
	return s.Bavail * blockBytes(s), s.Blocks * blockBytes(s)
}

// CanWriteNow reports whether WriteNow is implemented.
const CanWriteNow = true

// WriteNow writes as much as a non-blocking socket accepts without waiting. It reports no error: the next ordinary write does.
func WriteNow(fd uintptr, b []byte) (n int) {
	for n < len(b) {
		wrote, err := unix.Write(int(fd), b[n:])
		if err == unix.EINTR {
			continue
		}
		if err != nil || wrote <= 0 {
			break
		}
		n += wrote
	}
	return n
}

// Unread returns the number of bytes that can be read from a socket or terminal without waiting.
func Unread(fd uintptr) (int, error) { return unix.IoctlGetInt(int(fd), unreadRequest) }

// TerminalMode returns the settings of a terminal.
func TerminalMode(fd int) (*unix.Termios, error) { return unix.IoctlGetTermios(fd, getModeRequest) }

// SetTerminalMode changes the settings of a terminal immediately.
func SetTerminalMode(fd int, mode *unix.Termios) error {
	return unix.IoctlSetTermios(fd, setModeRequest, mode)
}

// Forever is the timeout of a Readable that waits without limit.
const Forever time.Duration = -1

// pollReadable implements Readable with poll(2).
func pollReadable(timeout time.Duration, fds []int) (int, error) {
	set := make([]unix.PollFd, len(fds))
	for i, fd := range fds {
		set[i] = unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
	}

	ms := -1
	if timeout >= 0 {
		ms = int((timeout + time.Millisecond - 1) / time.Millisecond) // rounded up, so that a short timeout still waits
	}
	if _, err := unix.Poll(set, ms); err != nil {
		return -1, err
	}
	for i := range set {
		if set[i].Revents != 0 {
			return i, nil
		}
	}
	return -1, nil
}

// uninterrupted repeats a system call until no signal interrupts it.
func uninterrupted(call func() error) error {
	for {
		if err := call(); err != unix.EINTR {
			return err
		}
	}
}
