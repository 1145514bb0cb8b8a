package logfile

import (
	"errors"
	"io"
	"os"
	"unsafe"

	"github.com/lni/vfs"
	"golang.org/x/sys/unix"

	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/sys/platform"
)

// logDisk is a file with the additional operations that a log needs.
type logDisk interface {
	vfs.File
	Truncate(size int64) error
	// SetDirect turns O_DIRECT on or off.
	SetDirect(on bool) error
	// WriteDirect writes p followed by more. The offset, both lengths and both memory addresses must be multiples of sector. With
	// sync, the data and the metadata needed to read it are durable when it returns.
	WriteDirect(p, more []byte, at int64, sync bool) error
	// Reserve allocates n bytes of disk space at an offset, without changing the file's size. It may do nothing.
	Reserve(at, n int64)
	// Datasync makes earlier writes durable, with the metadata needed to read them.
	Datasync() error
}

// systemFile is a file of the operating system: an *os.File or a *powerfs.File.
type systemFile interface {
	vfs.File
	Truncate(size int64) error
	Fd() uintptr
	Name() string
}

// diskFile is a logDisk on a file of the operating system.
type diskFile struct{ systemFile }

func (d diskFile) SetDirect(on bool) error {
	return os.NewSyscallError("fcntl", platform.SetDirect(d.Fd(), on))
}

func (d diskFile) WriteDirect(p, more []byte, at int64, sync bool) error {
	t := powerfs.TrackerOf(d.systemFile) // tracks what is durable, for simulated power failures
	n := len(p) + len(more)
	if sync {
		return t.WriteSync(at, n, func() error { return d.pwritev(p, more, at, true) })
	}
	return t.WriteAt(at, n, func() error { return d.pwritev(p, more, at, false) })
}

// pwritev repeats a direct write until all of p and more is written.
func (d diskFile) pwritev(p, more []byte, at int64, sync bool) error {
	for len(p)+len(more) > 0 {
		parts := [][]byte{p, more}
		if len(more) == 0 {
			parts = parts[:1]
		}
		n, err := platform.WriteDirect(d.Fd(), parts, at, sync)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		n -= n % sector // the next write must be aligned, so repeat a partly written sector
		if err == nil && n <= 0 {
			err = io.ErrShortWrite
		}
		if err != nil {
			return &os.PathError{Op: "write", Path: d.Name(), Err: err}
		}

		at += int64(n)
		p, more = remainingAfter(p, more, n)
	}
	return nil
}

// remainingAfter returns what is left of p and more after a partial write of n bytes.
func remainingAfter(p, more []byte, n int) (left, then []byte) {
	if n >= len(p) {
		return more[n-len(p):], nil
	}
	return p[n:], more
}

func (d diskFile) Reserve(at, n int64) { platform.Preallocate(d.Fd(), at, n) }

func (d diskFile) Datasync() error { return powerfs.TrackerOf(d.systemFile).Sync(d.fdatasync) }

func (d diskFile) fdatasync() error {
	if err := platform.Datasync(d.Fd()); err != nil {
		return &os.PathError{Op: "sync", Path: d.Name(), Err: err}
	}
	return nil
}

// aligned allocates n bytes at an address that is a multiple of sector.
func aligned(n int) []byte {
	b := make([]byte, n+sector)
	address := uintptr(unsafe.Pointer(&b[0]))
	skip := int(-address & (sector - 1)) // the distance to the next multiple of sector
	return b[skip : skip+n : skip+n]
}

// newFiller returns maxPrealloc aligned bytes that repeat the pattern, or zeros if the pattern is empty.
func newFiller(pattern []byte) []byte {
	filler := aligned(maxPrealloc)
	for n := 0; len(pattern) > 0 && n < len(filler); {
		n += copy(filler[n:], pattern)
	}
	return filler
}
