package powerfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// File is an os.File whose changes are tracked. It does not embed one, because methods such as ReadFrom would bypass the Tracker.
type File struct {
	file    *os.File
	tracker *Tracker // nil if the path is not tracked; its methods then only call the real operation
}

// OpenFile is os.OpenFile.
func OpenFile(path string, flag int, perm fs.FileMode) (*File, error) {
	if flag&os.O_WRONLY != 0 { // the Tracker reads what is overwritten
		flag = flag&^os.O_WRONLY | os.O_RDWR
	}
	f, t, err := Track(path, flag, func() (*os.File, error) { return os.OpenFile(path, flag, perm) })
	if err != nil {
		return nil, err
	}
	return &File{f, t}, nil
}

// Open is os.Open.
func Open(path string) (*File, error) { return OpenFile(path, os.O_RDONLY, 0) }

// Sync makes a file durable, or the names in a directory.
func Sync(path string) error {
	f, err := Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// TrackerOf returns the Tracker of a *File, for callers that make system calls of their own on it. Other files have none.
func TrackerOf(file Descriptor) *Tracker {
	if f, ok := file.(*File); ok {
		return f.tracker
	}
	return nil
}

func (f *File) Name() string                             { return f.file.Name() }
func (f *File) Fd() uintptr                              { return f.file.Fd() }
func (f *File) Stat() (fs.FileInfo, error)               { return f.file.Stat() }
func (f *File) Read(p []byte) (int, error)               { return f.file.Read(p) }
func (f *File) ReadAt(p []byte, at int64) (int, error)   { return f.file.ReadAt(p, at) }
func (f *File) Seek(at int64, whence int) (int64, error) { return f.file.Seek(at, whence) }
func (f *File) Sync() error                              { return f.tracker.Sync(f.file.Sync) }

// SyscallConn is os.File.SyscallConn. The caller must report its changes to the file's Tracker.
func (f *File) SyscallConn() (syscall.RawConn, error) { return f.file.SyscallConn() }

func (f *File) Write(p []byte) (n int, err error) {
	err = f.tracker.Write(len(p), func() error {
		n, err = f.file.Write(p)
		return err
	})
	return n, err
}

func (f *File) WriteAt(p []byte, at int64) (n int, err error) {
	err = f.tracker.WriteAt(at, len(p), func() error {
		n, err = f.file.WriteAt(p, at)
		return err
	})
	return n, err
}

func (f *File) Truncate(size int64) error {
	return f.tracker.Truncate(size, func() error { return f.file.Truncate(size) })
}

func (f *File) Close() error {
	f.tracker.Close()
	return f.file.Close()
}
