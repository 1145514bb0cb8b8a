//go:build linux && !portable

package platform

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Native reports whether the features that only Linux has are available, such as mapped memory.
const Native = true

// Uptime returns the time since the machine started, including the time for which it was suspended.
func Uptime() time.Duration {
	var ts unix.Timespec
	// The call never blocks, so it can bypass the scheduler. It cannot fail: every kernel that Go supports has the clock.
	unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uptimeClock, uintptr(unsafe.Pointer(&ts)), 0)
	return time.Duration(ts.Nano())
}

// Readable waits until a read from one of the descriptors would not block, and returns the index of the first such
// descriptor. It returns -1 after the timeout, and EINTR if a signal interrupts it.
func Readable(timeout time.Duration, fds ...int) (int, error) { return pollReadable(timeout, fds) }

// PeerClosed reports whether a TCP connection is known to have been closed.
func PeerClosed(fd uintptr) bool {
	const established = 1 // TCP_ESTABLISHED
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.State != established
}

// SetDirect turns direct I/O on or off. After an error, the file still uses the page cache.
func SetDirect(fd uintptr, on bool) error {
	flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
	if err != nil {
		return err
	}
	flags &^= unix.O_DIRECT
	if on {
		flags |= unix.O_DIRECT
	}
	_, err = unix.FcntlInt(fd, unix.F_SETFL, flags)
	return err
}

// WriteDirect writes buffers at an offset of a file that uses direct I/O. With sync, they are durable when it returns.
func WriteDirect(fd uintptr, parts [][]byte, at int64, sync bool) (int, error) {
	flags := 0
	if sync {
		flags = unix.RWF_DSYNC
	}
	return unix.Pwritev2(int(fd), parts, at, flags)
}

// SyncTemporary syncs a file that is deleted on exit. Linux has no cheaper call for that, so it runs the caller's ordinary sync.
func SyncTemporary(_ uintptr, ordinary func() error) error { return ordinary() }

// Preallocate asks for disk space ahead of writes, without changing the file's size. It may do nothing.
func Preallocate(fd uintptr, at, n int64) {
	_ = unix.Fallocate(int(fd), unix.FALLOC_FL_KEEP_SIZE, at, n) // the write finds out whether the disk is full
}

// Allocate reserves disk space for a range that holds no data yet, and extends the file to include it.
func Allocate(fd uintptr, at, n int64) error {
	return uninterrupted(func() error { return unix.Fallocate(int(fd), 0, at, n) })
}

// PunchHole returns the disk space of a range to the file system.
func PunchHole(fd uintptr, at, n int64) error {
	return unix.Fallocate(int(fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, n)
}

// Prefault prepares mapped pages for writing in one call, which is cheaper than a page fault for each. It may do nothing.
func Prefault(mapped []byte) { _ = unix.Madvise(mapped, unix.MADV_POPULATE_WRITE) }

// OverwriteInPlace turns off copy-on-write for a file that is still empty, and reports whether overwrites now need no new
// disk space.
func OverwriteInPlace(file uintptr) bool {
	const ( // package unix lacks these
		flagCompress = 0x00000004 // FS_COMPR_FL
		flagNoCOW    = 0x00800000 // FS_NOCOW_FL
		zfsMagic     = 0x2fc12fc1
	)
	fd := int(file)
	var s unix.Statfs_t
	if unix.Fstatfs(fd, &s) != nil {
		return true // nothing suggests otherwise
	}

	switch uint32(s.Type) {
	case unix.BTRFS_SUPER_MAGIC:
		flags, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
		if err != nil {
			return false
		}
		// Compression can be inherited from the directory, and it requires copy-on-write. Some kernels also check the
		// new flags against the old ones, so it is turned off in a step of its own.
		flags &^= flagCompress
		if err := unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags)); err != nil {
			return false
		}
		return unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags|flagNoCOW)) == nil
	case zfsMagic, unix.BCACHEFS_SUPER_MAGIC: // these copy on write, and this function cannot turn that off
		return false
	}
	return true
}

// MemoryFileSystem returns the name of a path's file system if that is known to be stored in memory, and otherwise "".
func MemoryFileSystem(path string) string {
	var s unix.Statfs_t
	if unix.Statfs(path, &s) != nil {
		return ""
	}
	switch uint32(s.Type) {
	case unix.TMPFS_MAGIC:
		return "tmpfs"
	case unix.RAMFS_MAGIC:
		return "ramfs"
	}
	return ""
}

// Resident returns this process's resident memory, and how much of it is mapped files. Both are 0 if they are unknown.
func Resident() (all, mapped uint64) {
	b, _ := os.ReadFile("/proc/self/statm")
	var size uint64 // the first number is the virtual size, which is not needed; all three count pages
	if _, err := fmt.Sscan(string(b), &size, &all, &mapped); err != nil {
		return 0, 0
	}
	page := uint64(os.Getpagesize())
	return all * page, mapped * page
}

// Executable returns a path that starts this program, even after its file has been replaced by a newer build.
func Executable() (string, error) {
	const self = "/proc/self/exe"
	if _, err := os.Stat(self); err == nil {
		return self, nil
	}
	return os.Executable()
}

// ChildAttr puts a child in its own process group, out of reach of the terminal's Ctrl-C. The kernel kills the child when the
// thread that started it ends.
func ChildAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// Stopped reports whether a stop signal has reached every thread of a child, or the child no longer exists.
func Stopped(pid int) (bool, error) {
	// Ask whether the child has stopped, without waiting (WNOHANG) and without consuming the event (WNOWAIT). If it has not
	// stopped, Signo stays 0.
	var info unix.Siginfo
	err := uninterrupted(func() error {
		return unix.Waitid(unix.P_PID, pid, &info, unix.WSTOPPED|unix.WNOHANG|unix.WNOWAIT, nil)
	})
	if err == unix.ECHILD {
		return true, nil
	}
	return err == nil && info.Signo != 0, err
}

// ProcessorTime returns the CPU time that a process has used.
func ProcessorTime(pid int) (time.Duration, error) {
	var used unix.Timespec
	// The ID of the clock is computed as clock_getcpuclockid(3) does: the complement of the process ID, followed by three bits for
	// the kind of clock. Kind 2 is the scheduler's exact count.
	err := unix.ClockGettime(int32(^pid<<3|2), &used)
	return time.Duration(used.Nano()), err
}

// ProcessUsage returns the resource use of a process.
func ProcessUsage(pid int) (u Usage, err error) {
	scan := func(file, format string, values ...any) error {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
		if err == nil {
			_, err = fmt.Sscanf(string(b), format, values...)
		}
		return err
	}

	u.CPU, err = ProcessorTime(pid)
	ioErr := scan("io", "rchar: %d\nwchar: %d", &u.Read, &u.Written)
	memoryErr := scan("statm", "%d %d", new(uint64), &u.Resident) // the virtual size, which is skipped, and the resident pages
	err = errors.Join(err, ioErr, memoryErr)
	u.Resident *= uint64(os.Getpagesize())
	return u, err
}

// AdoptOrphans makes this process the parent of its descendants whose own parents exit.
func AdoptOrphans() error { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// KillChildren sends SIGKILL to every child of this process, including the orphans that it has adopted. The argument is
// the process group of the child that it started, which only the fallback needs.
func KillChildren(int) {
	entries, _ := os.ReadDir("/proc")
	parent := fmt.Appendf(nil, "\nPPid:\t%d\n", os.Getpid())
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		status, _ := os.ReadFile("/proc/" + e.Name() + "/status")
		if bytes.Contains(status, parent) {
			_ = syscall.Kill(pid, syscall.SIGKILL) // the caller gives up on a child that cannot be killed
		}
	}
}
