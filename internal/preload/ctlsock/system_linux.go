package ctlsock

import "golang.org/x/sys/unix"

// Lock locks one byte of a file, or unlocks it with F_UNLCK. The lock lasts while the file stays open or mapped.
func Lock(fd int, at uint64, kind int16) error {
	return unix.FcntlFlock(uintptr(fd), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Start: int64(at), Len: 1})
}

// Locked reports whether a byte is locked through another open file description. If the query fails, the byte counts as locked.
func Locked(fd int, at uint64) bool {
	l := unix.Flock_t{Type: unix.F_WRLCK, Start: int64(at), Len: 1}
	return unix.FcntlFlock(uintptr(fd), unix.F_OFD_GETLK, &l) != nil || l.Type != unix.F_UNLCK
}

func newSocket() (int, error) {
	return unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
}

func socketPair() ([2]int, error) {
	return unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
}

func accept(listener int) (int, error) {
	fd, _, err := unix.Accept4(listener, unix.SOCK_CLOEXEC)
	return fd, err
}
