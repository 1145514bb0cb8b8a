//go:build linux

package mapd

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unsafe"

	"golang.org/x/sys/unix"
)

// must ends the worker: MAPD1.
func must(what string, err error) {
	if err != nil {
		panic(fmt.Sprintf("mapd cannot %s: %v", what, err))
	}
}

// file is a file in memory. Its holes take no room.
type file int

func newFile(name string, size int) (file, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return -1, err
	}
	if err = unix.Ftruncate(fd, int64(size)); err == nil {
		_, err = unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, unix.F_SEAL_GROW)
	}
	if err != nil {
		file(fd).close()
	}
	return file(fd), err
}

func (f file) close() { _ = unix.Close(int(f)) }

// reopen opens the file once more, with locks of its own.
func (f file) reopen(flags int) (file, error) {
	fd, err := unix.Open("/proc/self/fd/"+strconv.Itoa(int(f)), flags|unix.O_CLOEXEC, 0)
	return file(fd), err
}

func (f file) stat() (s unix.Stat_t) {
	must("stat a file", unix.Fstat(int(f), &s))
	return s
}

func (f file) mapped() ([]byte, error) {
	return unix.Mmap(int(f), 0, int(f.stat().Size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
}

func (f file) read(b []byte, at int) []byte {
	whole("read pages", unix.Pread, f, b, at)
	return b
}

func (f file) write(b []byte, at int) { whole("write pages", unix.Pwrite, f, b, at) }

func whole(what string, do func(int, []byte, int64) (int, error), f file, b []byte, at int) {
	for len(b) > 0 {
		n, err := do(int(f), b, int64(at))
		if n == 0 {
			err = unix.ENXIO
		}
		if err != unix.EINTR {
			must(what, err)
			b, at = b[n:], at+n
		}
	}
}

func (f file) punch(at, size int) {
	must("discard pages", unix.Fallocate(int(f), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(at), int64(size)))
}

// as views mapped bytes as values without pointers.
func as[T any](b []byte) []T {
	var one T
	return unsafe.Slice((*T)(unsafe.Pointer(&b[0])), len(b)/int(unsafe.Sizeof(one)))
}

// programName is what ps calls a process. A program can choose it, so it loses what a terminal would act on.
func programName(pid int) string {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // one that has ended has none
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, string(name))
}

// say writes a line to the standard error of a program, if that can be done without waiting.
func say(pid int, text string) {
	fd := -1
	process, err := unix.PidfdOpen(pid, 0)
	if err == nil {
		fd, err = unix.PidfdGetfd(process, 2, 0)
		file(process).close()
	}
	if err != nil { // Yama forbids that between strangers, and this fails only for sockets
		if fd, err = unix.Open(fmt.Sprintf("/proc/%d/fd/2", pid), unix.O_WRONLY|unix.O_APPEND|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0); err != nil {
			return
		}
	}
	defer file(fd).close()
	if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0); n != 0 {
		_, _ = unix.Write(fd, []byte("dmalloc: "+text+"\n"))
	}
}
