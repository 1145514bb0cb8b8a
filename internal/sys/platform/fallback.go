//go:build darwin || (linux && portable)

package platform

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Native reports whether the features that only Linux has are available, such as mapped memory.
const Native = false

// Uptime returns the time since the machine started, including the time for which it was suspended.
func Uptime() time.Duration {
	var ts unix.Timespec
	_ = unix.ClockGettime(uptimeClock, &ts) // fails only for a clock that does not exist
	return time.Duration(ts.Nano())
}

// Readable waits until a read from one of the descriptors would not block, and returns the index of the first such
// descriptor. It returns -1 after the timeout, and EINTR if a signal interrupts it.
//
// It prefers select(2), because poll(2) does not support devices such as /dev/tty on macOS.
func Readable(timeout time.Duration, fds ...int) (int, error) {
	const setSize = 1024 // FD_SETSIZE
	highest := slices.Max(fds)
	if highest >= setSize || slices.Min(fds) < 0 { // select cannot represent these descriptors
		return pollReadable(timeout, fds)
	}

	var set unix.FdSet
	for _, fd := range fds {
		set.Set(fd)
	}
	var limit *unix.Timeval
	if timeout >= 0 {
		limit = new(unix.NsecToTimeval(timeout.Nanoseconds()))
	}
	if _, err := unix.Select(highest+1, &set, nil, nil, limit); err != nil {
		return -1, err
	}
	return slices.IndexFunc(fds, set.IsSet), nil
}

// PeerClosed reports whether a TCP connection is known to have been closed. It peeks at the next byte, so it cannot see the end of
// the stream while there is unread data.
func PeerClosed(fd uintptr) bool {
	n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
	// Recvfrom also decodes the sender's address, which a TCP socket does not report. It may then return EAFNOSUPPORT although
	// the call itself has succeeded.
	atEOF := n == 0 && (err == nil || err == unix.EAFNOSUPPORT)
	return atEOF || err == unix.ECONNRESET
}

// SetDirect cannot turn direct I/O on, so callers write through the page cache and call Datasync.
func SetDirect(_ uintptr, on bool) error {
	if on {
		return errors.ErrUnsupported
	}
	return nil
}

// WriteDirect always fails, like SetDirect.
func WriteDirect(uintptr, [][]byte, int64, bool) (int, error) { return 0, errors.ErrUnsupported }

// SyncTemporary syncs a file that is deleted on exit, with the plain fsync. It ignores the second argument, the caller's ordinary
// sync, because on macOS that is an F_FULLFSYNC, which waits 5 to 20 ms for the drive to flush its cache.
func SyncTemporary(fd uintptr, _ func() error) error {
	return os.NewSyscallError("fsync", uninterrupted(func() error { return unix.Fsync(int(fd)) }))
}

// Preallocate does nothing.
func Preallocate(uintptr, int64, int64) {}

// Allocate reserves disk space for a range that holds no data yet, by filling it with zeros.
func Allocate(fd uintptr, at, n int64) error {
	zeros := make([]byte, min(n, 1<<20))
	for end := at + n; at < end; {
		wrote, err := unix.Pwrite(int(fd), zeros[:min(end-at, int64(len(zeros)))], at)
		if err == nil {
			at += int64(wrote)
		} else if err != unix.EINTR {
			return err
		}
	}
	return nil
}

// PunchHole always fails, so the range keeps its disk space.
func PunchHole(uintptr, int64, int64) error { return errors.ErrUnsupported }

// Prefault does nothing.
func Prefault([]byte) {}

// OverwriteInPlace reports false: APFS, the usual file system of macOS, may copy on every write.
func OverwriteInPlace(uintptr) bool { return false }

// MemoryFileSystem returns "": POSIX cannot tell.
func MemoryFileSystem(string) string { return "" }

// Resident estimates this process's resident memory as what Go's runtime holds. Mapped files and SQLite are not counted.
func Resident() (all, mapped uint64) {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64() - s[1].Value.Uint64(), 0
}

// Executable returns the path of this program. After a rebuild, it starts the newer build.
func Executable() (string, error) { return os.Executable() }

// ChildAttr puts a child in its own process group, out of reach of the terminal's Ctrl-C. Nothing kills the child with its
// parent, so it must exit at the end of its standard input.
func ChildAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// Stopped reports whether a child is stopped, or no longer runs. It asks ps(1), because wait(2) could reap the child.
func Stopped(pid int) (bool, error) {
	out, err := exec.Command("/bin/ps", "-o", "stat=", "-p", strconv.Itoa(pid)).Output()
	_, ran := errors.AsType[*exec.ExitError](err) // ps exits with an error if there is no such process
	if err != nil && !ran {
		return false, fmt.Errorf("run ps: %w", err)
	}
	state := strings.TrimSpace(string(out))
	return state == "" || state[0] == 'T' || state[0] == 'Z', nil // gone, stopped, or exited but not yet reaped
}

// ProcessorTime always fails: POSIX reports it only for children that have exited.
func ProcessorTime(int) (time.Duration, error) { return 0, errors.ErrUnsupported }

// ProcessUsage always fails, like ProcessorTime.
func ProcessUsage(int) (Usage, error) { return Usage{}, errors.ErrUnsupported }

// AdoptOrphans does nothing, so a descendant that leaves its process group escapes KillChildren.
func AdoptOrphans() error { return nil }

// KillChildren sends SIGKILL to the process group of a child that was started with ChildAttr.
func KillChildren(group int) { _ = syscall.Kill(-group, syscall.SIGKILL) } // the group may be empty already
