//go:build linux

package mapd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/memfile"
)

// This file acts on the processes of this machine for mapd: it names them, warns them, finds and kills the holders of
// locks, and sets the worker's priority.

// processName returns the name that ps shows for a process. A program can choose its name, so control characters are removed.
func processName(pid int) string {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // empty if the process has exited
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, string(name))
}

// warnProcess writes a line to a program's standard error, unless that would block.
func warnProcess(pid int, text string) {
	// Borrow the process's own descriptor, which works for any kind of file.
	fd := -1
	process, err := unix.PidfdOpen(pid, 0)
	if err == nil {
		fd, err = unix.PidfdGetfd(process, unix.Stderr, 0)
		memfile.File(process).Close()
	}
	// The kernel's Yama module may forbid pidfd_getfd between unrelated processes. Opening the file through /proc still works
	// then, unless it is a socket.
	if err != nil {
		const flags = unix.O_WRONLY | unix.O_APPEND | unix.O_NONBLOCK | unix.O_NOCTTY | unix.O_CLOEXEC
		fd, err = unix.Open(fmt.Sprintf("/proc/%d/fd/2", pid), flags, 0)
		if err != nil {
			return
		}
	}
	defer memfile.File(fd).Close()

	ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0)
	if ready != 0 {
		_, _ = unix.Write(fd, []byte("dmalloc: "+text+"\n"))
	}
}

// killProcesses writes a line to the standard error of each process, and kills it.
func killProcesses(pids []int, text string) {
	for _, pid := range slices.Compact(slices.Sorted(slices.Values(pids))) {
		warnProcess(pid, text)
		_ = unix.Kill(pid, unix.SIGKILL) // it may have exited
	}
}

// flocked reports whether another descriptor of a file has an exclusive flock or, if orShared is set, any flock. It finds out by
// taking the lock for a moment. A program's nonblocking flock may fail during that moment, and must be retried.
func flocked(f memfile.File, orShared bool) bool {
	how := unix.LOCK_SH
	if orShared {
		how = unix.LOCK_EX
	}
	defer unix.Flock(int(f), unix.LOCK_UN) // does nothing if the lock was not obtained
	return unix.Flock(int(f), how|unix.LOCK_NB) == unix.EWOULDBLOCK
}

// flockHolders lists the processes that have a descriptor with a flock on a memory file. /proc/locks would name only the process
// that took the lock, and not those that have inherited it.
func flockHolders(f memfile.File) (pids []int) {
	const orShared = true
	if !flocked(f, orShared) {
		return nil
	}

	own := f.Stat()
	file := fmt.Sprintf(" %02x:%02x:%d ", unix.Major(own.Dev), unix.Minor(own.Dev), own.Ino) // as fdinfo names it
	paths, _ := filepath.Glob("/proc/[0-9]*/fdinfo/*")
	for _, path := range paths {
		text, _ := os.ReadFile(path) // the descriptor may have been closed
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, " FLOCK ") && strings.Contains(line, file) {
				pid, _ := strconv.Atoi(strings.Split(path, "/")[2]) // the path is /proc/PID/fdinfo/FD
				pids = append(pids, pid)
			}
		}
	}
	return slices.DeleteFunc(pids, func(pid int) bool { return pid == os.Getpid() })
}

// raisePriority tries to schedule this process ahead of programs that spin while they wait for a page. New threads inherit the
// priority.
func raisePriority() {
	threads, _ := os.ReadDir("/proc/self/task")
	for _, t := range threads {
		if id, err := strconv.Atoi(t.Name()); err == nil {
			_ = unix.Setpriority(unix.PRIO_PROCESS, id, -5) // fails without the privilege, which only costs speed
		}
	}
}
