package memfile

import (
	"fmt"
	"iter"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxRawBytes limits the work of one raw system call. Such a call bypasses Go's scheduler, which cannot preempt it or run other
// goroutines in its place, so it must be short.
const maxRawBytes = 1 << 20

func must(action string, err error) {
	if err != nil {
		panic(fmt.Sprintf("cannot %s: %v", action, err))
	}
}

// File is the descriptor of a memory-backed file. Its holes use no memory.
type File int

// New creates a file that cannot grow.
func New(name string, size int) (File, error) { return NewSealed(name, size, unix.F_SEAL_GROW) }

// NewSealed creates a file with the given seals, which may be none. A seal (F_SEAL_*) permanently forbids one kind of change.
func NewSealed(name string, size, seals int) (File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return -1, err
	}
	err = unix.Ftruncate(fd, int64(size))
	if err == nil {
		_, err = unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, seals)
	}
	if err != nil {
		File(fd).Close()
	}
	return File(fd), err
}

// Close closes the descriptor.
func (f File) Close() { _ = unix.Close(int(f)) }

// Reopen opens the file again. The new descriptor has its own locks and offset.
func (f File) Reopen(flags int) (File, error) {
	fd, err := unix.Open("/proc/self/fd/"+strconv.Itoa(int(f)), flags|unix.O_CLOEXEC, 0)
	return File(fd), err
}

// Stat returns the status of the file.
func (f File) Stat() (s unix.Stat_t) {
	must("stat a file", unix.Fstat(int(f), &s))
	return s
}

// Resize sets the size of the file.
func (f File) Resize(size int) { must("resize a file", unix.Ftruncate(int(f), int64(size))) }

// Mapped maps the whole file for reading and writing.
func (f File) Mapped() ([]byte, error) {
	return unix.Mmap(int(f), 0, int(f.Stat().Size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
}

// Read fills b from an offset, and returns b.
func (f File) Read(b []byte, at int) []byte {
	whole("read pages", unix.SYS_PREAD64, f, b, at)
	return b
}

// Write writes b at an offset.
func (f File) Write(b []byte, at int) { whole("write pages", unix.SYS_PWRITE64, f, b, at) }

// whole repeats a read or write until it is complete. number is the system call, and action describes it for a panic. Memory files do
// not block, so whole makes raw system calls, which save the cost of notifying Go's scheduler.
func whole(action string, number uintptr, f File, b []byte, at int) {
	for len(b) > 0 {
		size := min(len(b), maxRawBytes)
		data := unsafe.Pointer(&b[0])
		n, _, errno := unix.RawSyscall6(number, uintptr(f), uintptr(data), uintptr(size), uintptr(at), 0, 0)
		if n == 0 { // the end of the file
			errno = unix.ENXIO
		}
		if errno == 0 {
			b = b[n:]
			at = at + int(n)
		} else if errno != unix.EINTR {
			must(action, errno)
		}
	}
}

// Punch releases the memory of a range, which then reads as zeros.
func (f File) Punch(at, size int) {
	const mode = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	if size > maxRawBytes { // too much work for a raw system call
		must("discard pages", unix.Fallocate(int(f), mode, int64(at), int64(size)))
		return
	}
	_, _, errno := unix.RawSyscall6(unix.SYS_FALLOCATE, uintptr(f), mode, uintptr(at), uintptr(size), 0, 0)
	if errno != 0 {
		must("discard pages", errno)
	}
}

// Data iterates in ascending order over the parts of the bytes [from, to) that are not in holes.
func (f File) Data(from, to int) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		for at := int64(from); at < int64(to); {
			start, err := unix.Seek(int(f), at, unix.SEEK_DATA)
			if err == unix.ENXIO || start >= int64(to) { // only a hole is left
				return
			}
			must("find data in a file", err)

			at, err = unix.Seek(int(f), start, unix.SEEK_HOLE)
			must("find a hole in a file", err)
			if !yield(int(start), min(int(at), to)) {
				return
			}
		}
	}
}

// As returns mapped bytes as a slice of T, which must not contain pointers.
func As[T any](b []byte) []T {
	first := (*T)(unsafe.Pointer(&b[0]))
	return unsafe.Slice(first, len(b)/int(unsafe.Sizeof(*first)))
}
