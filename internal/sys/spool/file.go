package spool

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// fileMemory is how much a File keeps in memory.
const fileMemory = 1 << 20

// File is an append-only sequence of bytes. The zero value is empty. It must be closed.
type File struct {
	Account *Account // set it before the first write

	memory  []byte   // the contents, until they move to file
	file    *os.File // nil while the contents are in memory
	named   bool     // the file could not be removed while open, so Close removes it
	size    int64
	charged int64 // the disk space taken from Account; more than size after a failed write
}

// Write appends p. It does not buffer. Its error is a *FullError or a *DiskError, after which the File can only be closed.
func (f *File) Write(p []byte) (int, error) {
	fitsInMemory := f.file == nil && len(f.memory)+len(p) <= fileMemory
	if fitsInMemory && f.Account.takeMemory(len(p)) {
		f.memory = append(f.memory, p...)
		f.size += int64(len(p))
		return len(p), nil
	}

	// The bytes go to disk. If this is the first such write, those in memory move there too, and need space as well.
	more := int64(len(f.memory) + len(p))
	if err := f.Account.take(more); err != nil {
		return 0, err
	}
	f.charged += more
	if f.file == nil {
		if err := f.moveToDisk(); err != nil {
			return 0, err
		}
	}

	n, err := f.file.Write(p)
	f.size += int64(n)
	if err != nil {
		return n, f.failure("write", err)
	}
	return n, nil
}

// moveToDisk creates the temporary file, and moves the bytes in memory there.
func (f *File) moveToDisk() error {
	file, err := os.CreateTemp(f.Account.dir(), pattern)
	if err != nil {
		return f.failure("create", err)
	}
	f.file = file
	f.named = os.Remove(file.Name()) != nil // remove the name at once, so that the file disappears even if the process is killed

	if _, err := file.Write(f.memory); err != nil {
		return f.failure("write", err)
	}
	f.Account.release(0, len(f.memory)) // no disk space, only the memory
	f.memory = nil
	return nil
}

// DiskError is a failure of the file system.
type DiskError struct {
	Action, Dir string
	Err         error
}

func (e *DiskError) Error() string {
	return fmt.Sprintf("cannot %s a temporary file in %s: %v", e.Action, e.Dir, e.Err)
}

func (e *DiskError) Unwrap() error { return e.Err }

func (f *File) failure(action string, err error) error {
	if path, ok := errors.AsType[*fs.PathError](err); ok { // omit the file's random name
		err = path.Err
	}
	return &DiskError{Action: action, Dir: f.Account.dir(), Err: err}
}

// Size returns the number of bytes written.
func (f *File) Size() int64 { return f.size }

// Section returns a reader of n bytes that begin at an offset.
func (f *File) Section(offset, n int64) *io.SectionReader {
	if f.file == nil {
		return io.NewSectionReader(bytes.NewReader(f.memory), offset, n)
	}
	return io.NewSectionReader(fileReader{f}, offset, n)
}

type fileReader struct{ *File }

func (r fileReader) ReadAt(p []byte, offset int64) (int, error) {
	n, err := r.file.ReadAt(p, offset)
	if err != nil && err != io.EOF {
		err = r.failure("read", err)
	}
	return n, err
}

// Close releases the bytes, and leaves the File empty.
func (f *File) Close() {
	if f.file != nil {
		_ = f.file.Close() // nothing in it is needed any more
		if f.named {
			_ = os.Remove(f.file.Name())
		}
	}
	f.Account.release(f.charged, len(f.memory))
	*f = File{Account: f.Account}
}
