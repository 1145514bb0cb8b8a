//go:build linux

package mapd

import (
	"fmt"
	"os"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/memfile"
)

// must crashes the worker if err is not nil. The supervisor then restarts it (MAPD1).
func must(action string, err error) {
	if err != nil {
		panic(fmt.Sprintf("mapd cannot %s: %v", action, err))
	}
}

// programName returns the name that ps shows for a process. A program can choose its name, so control characters are removed.
func programName(pid int) string {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // empty if the process has exited
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, string(name))
}

// warnProgram writes a line to a program's standard error, unless that would block.
func warnProgram(pid int, text string) {
	fd := -1
	process, err := unix.PidfdOpen(pid, 0)
	if err == nil {
		fd, err = unix.PidfdGetfd(process, 2, 0)
		memfile.File(process).Close()
	}
	if err != nil { // Yama forbids it between unrelated processes; the fallback fails only for sockets
		if fd, err = unix.Open(fmt.Sprintf("/proc/%d/fd/2", pid), unix.O_WRONLY|unix.O_APPEND|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0); err != nil {
			return
		}
	}
	defer memfile.File(fd).Close()
	if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0); n != 0 {
		_, _ = unix.Write(fd, []byte("dmalloc: "+text+"\n"))
	}
}
