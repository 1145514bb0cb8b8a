package delay

import (
	"fmt"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file delays syncs with seccomp. A filter makes the kernel suspend each sync call, and send a notification to a listener
// in this process. After the delay, the listener responds that the call may continue.

// notification and response are struct seccomp_notif and struct seccomp_notif_resp; see seccomp_unotify(2).
type notification struct {
	id uint64
	_  [72]byte
}

type response struct {
	id    uint64
	_     [12]byte
	flags uint32
}

// installFilter makes the calling thread's syncs wait for a response on the returned descriptor.
func installFilter() (int, error) {
	const (
		load     = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		ifEqual  = unix.BPF_JMP | unix.BPF_JEQ
		ifAnyBit = unix.BPF_JMP | unix.BPF_JSET

		// Offsets in a little-endian struct seccomp_data.
		callNumber    = 0
		sixthArgument = 56 // the flags of pwritev2

		flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER |
			unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV | // otherwise a signal would restart the delay
			unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW // otherwise some kernels would slow the CPU down
	)
	filter := []unix.SockFilter{ // Jt and Jf count the instructions to skip
		{Code: load, K: callNumber},
		{Code: ifEqual, K: unix.SYS_FSYNC, Jt: 4},
		{Code: ifEqual, K: unix.SYS_FDATASYNC, Jt: 3},
		{Code: ifEqual, K: unix.SYS_PWRITEV2, Jf: 3},
		{Code: load, K: sixthArgument},
		{Code: ifAnyBit, K: unix.RWF_DSYNC | unix.RWF_SYNC, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}

	// An unprivileged process may install a filter only after it has given up gaining privileges.
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(
		unix.SYS_SECCOMP,
		unix.SECCOMP_SET_MODE_FILTER,
		flags,
		uintptr(unsafe.Pointer(&program)),
	)
	if errno != 0 {
		return 0, errno
	}
	return int(fd), unix.SetNonblock(int(fd), true)
}

// interceptSyncs delays the syncs of the calling thread and of its future children.
func (in *Injector) interceptSyncs() error {
	fd, err := installFilter()
	if err != nil {
		return fmt.Errorf("delaying syncs requires the seccomp notifications of Linux 5.19 or later: %w", err)
	}

	listener := os.NewFile(uintptr(fd), "seccomp")
	conn, _ := listener.SyscallConn() // fails only for a nil file
	in.tasks.Go(func() {
		// postpone calls this function for each sync, and runs the returned function after the delay.
		in.postpone(in.Sync, listener, func() (func(), error) {
			var n notification
			err := n.await(conn)
			resume := func() {
				in.Syncs.Add(1)
				_ = conn.Control(n.resume)
			}
			return resume, err
		})
	})
	return nil
}

// await waits for a notification, and fails only if the listener is closed. It normally waits in Go's poller, through Read. But
// a signal can make the kernel report POLLERR to the poller, and Read then fails until the next notification. So after a failed
// Read, await checks the descriptor directly.
func (n *notification) await(listener syscall.RawConn) error {
	for {
		if err := listener.Read(n.receive); err == nil {
			return nil
		}

		// Bypass the poller.
		var received bool
		err := listener.Control(func(fd uintptr) { received = n.receive(fd) })
		if err != nil || received {
			return err
		}
		time.Sleep(time.Millisecond)
	}
}

// receive reads a notification, if there is one. It polls first, because the ioctl ignores O_NONBLOCK.
func (n *notification) receive(fd uintptr) bool {
	for {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		_, err := unix.Poll(ready, 0)
		if err != nil || ready[0].Revents&unix.POLLERR != 0 {
			continue // interrupted by a signal
		}
		if ready[0].Revents&unix.POLLIN == 0 {
			return false
		}
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(n)))
		if errno == 0 {
			return true
		}
	}
}

// resume lets the system call run, unless its process has been killed.
func (n *notification) resume(fd uintptr) {
	r := response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	for errno := unix.EINTR; errno == unix.EINTR; {
		_, _, errno = unix.Syscall(unix.SYS_IOCTL, fd, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&r)))
	}
}

// preciseSleep returns a replacement for time.Sleep, which rounds up to a millisecond in an idle process.
func preciseSleep() (sleep func(time.Duration), release func()) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return time.Sleep, func() {}
	}
	timer := os.NewFile(uintptr(fd), "timer")
	sleep = func(d time.Duration) {
		if d <= 0 {
			return
		}
		expiry := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}
		if err := unix.TimerfdSettime(fd, 0, &expiry, nil); err == nil {
			_, _ = timer.Read(make([]byte, 8)) // blocks until the timer expires
		}
	}
	return sleep, func() { _ = timer.Close() }
}
