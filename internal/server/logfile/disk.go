package logfile

import (
	"errors"
	"io"
	"os"
	"unsafe"

	"github.com/lni/vfs"
	"golang.org/x/sys/unix"

	"dmalloc/internal/server/powerfs"
	"dmalloc/internal/sys/platform"
)

// logDisk is what a log asks of its file beyond what files do.
type logDisk interface {
	vfs.File
	Truncate(size int64) error
	// SetDirect turns O_DIRECT on or off.
	SetDirect(on bool) error
	// WriteDirect writes p and then more at a multiple of sector; both are whole sectors in memory that begins like one. If
	// sync is set they are durable when it returns, and so is what is needed to find them.
	WriteDirect(p, more []byte, at int64, sync bool) error
	// Reserve asks for n bytes of the disk from an offset on, without making the file longer. It may do nothing.
	Reserve(at, n int64)
	// Datasync makes durable what was written before, and what is needed to find it.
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
	t, n := powerfs.TrackerOf(d.systemFile), len(p)+len(more)
	if sync {
		return t.WriteSync(at, n, func() error { return d.pwritev(p, more, at, true) })
	}
	return t.WriteAt(at, n, func() error { return d.pwritev(p, more, at, false) })
}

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
		n -= n % sector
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

// behindWritten is what is left to write once n bytes are.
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

// aligned is memory that begins at a multiple of sector.
func aligned(n int) []byte {
	b := make([]byte, n+sector)
	skip := int(-uintptr(unsafe.Pointer(&b[0])) & (sector - 1))
	return b[skip : skip+n : skip+n]
}

// roomOf is mostRoom bytes of room, of what it repeats; none: zeros.
func newFiller(pattern []byte) []byte {
	filler := aligned(maxPrealloc)
	for n := 0; len(pattern) > 0 && n < len(filler); {
		n += copy(filler[n:], pattern)
	}
	return filler
}
