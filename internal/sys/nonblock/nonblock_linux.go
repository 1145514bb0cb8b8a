package nonblock

import (
	"io"
	"syscall"
	"unsafe"
)

// File reads and writes a stream with raw system calls. When a call would block, File waits in Go's network poller as usual, so the
// deadlines of the original stream still apply. One Read and one Write may run at a time.
type File struct {
	raw     syscall.RawConn
	in, out call
}

// call holds the arguments and results of a read or write system call.
type call struct {
	number uintptr // SYS_READ or SYS_WRITE
	b      []byte
	n      uintptr
	errno  syscall.Errno
	try    func(fd uintptr) bool // the method once, stored here because making a method value for each call would allocate
}

// once makes the system call, and repeats it only if a signal interrupts it. It returns false if the call would block.
func (c *call) once(fd uintptr) (done bool) {
	for c.errno = syscall.EINTR; c.errno == syscall.EINTR; {
		data := unsafe.SliceData(c.b)
		c.n, _, c.errno = syscall.RawSyscall(c.number, fd, uintptr(unsafe.Pointer(data)), uintptr(len(c.b)))
	}
	return c.errno != syscall.EAGAIN
}

// run makes the system call with the buffer b. wait is the Read or Write of a syscall.RawConn, which repeats it until it is done.
func (c *call) run(wait func(func(uintptr) bool) error, b []byte) (int, error) {
	c.b = b
	err := wait(c.try)
	c.b = nil
	if err == nil && c.errno != 0 {
		err = c.errno
	}
	if err != nil {
		return 0, err
	}
	return int(c.n), nil
}

// Wrap returns a File for a socket or an os.File. Any other stream, such as a TLS connection, is returned unchanged.
func Wrap(stream io.ReadWriter) io.ReadWriter {
	c, ok := stream.(syscall.Conn)
	if !ok {
		return stream
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return stream
	}

	f := &File{raw: raw, in: call{number: syscall.SYS_READ}, out: call{number: syscall.SYS_WRITE}}
	f.in.try = f.in.once
	f.out.try = f.out.once
	return f
}

func (f *File) Read(b []byte) (int, error) {
	n, err := f.in.run(f.raw.Read, b)
	if n == 0 && err == nil && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

func (f *File) Write(b []byte) (done int, err error) {
	for done < len(b) && err == nil {
		var n int
		n, err = f.out.run(f.raw.Write, b[done:])
		done += n
	}
	return done, err
}

// TryWrite writes as much as a non-blocking descriptor accepts at once, and returns 0 on any error.
func TryWrite(fd uintptr, b []byte) int {
	c := call{number: syscall.SYS_WRITE, b: b}
	c.once(fd)
	if c.errno != 0 {
		return 0
	}
	return int(c.n)
}
