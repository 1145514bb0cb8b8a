package faultfs

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/lni/vfs"
)

// Options configures Wrap.
type Options struct {
	Disk Disk // nil means a healthy disk
	// Failed, if not nil, is called for each failure, on the goroutine of the failed call and before that call returns
	// (FAULTFS3).
	Failed func(op, path string, err error)
	// Gone, if not nil, reports whether the whole tree of files has been deleted. A missing file is then a failure, too.
	Gone func() bool
	// Synced, if not nil, is called after each sync.
	Synced func()
}

// Wrap returns a file system that injects the faults of o.Disk into inner, and reports failures to o.Failed.
func Wrap(inner vfs.FS, o Options) vfs.FS {
	if o.Disk == nil {
		o.Disk = (*Switch)(nil) // a nil Switch is a healthy disk
	}
	if o.Failed == nil {
		o.Failed = func(string, string, error) {}
	}
	return &filesystem{inner, o}
}

// filesystem does not intercept PathBase, PathDir, PathJoin and GetDiskUsage, which change nothing. Nor does it intercept Lock,
// whose failure indicates another process and not a bad disk.
type filesystem struct {
	vfs.FS
	o Options
}

// report passes err to Options.Failed if it is a failure, and returns it.
func (f *filesystem) report(op, path string, err error) error {
	if err != nil && (isFailure(err) || f.treeGone(err)) {
		f.o.Failed(op, path, err)
	}
	return err
}

// treeGone reports whether err is about a file that is missing because the whole tree has been deleted.
func (f *filesystem) treeGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) && f.o.Gone != nil && f.o.Gone()
}

// isFailure distinguishes disk failures from the errors that a healthy disk also returns (FAULTFS3).
func isFailure(err error) bool {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, os.ErrClosed):
		return false
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrExist):
		return false
	}
	return true
}

// checkSpace reports and returns an error if the Disk refuses a write of n bytes. n is 0 for a new file, link or directory.
func (f *filesystem) checkSpace(op, path string, n int) error {
	if err := f.o.Disk.BeforeWrite(n); err != nil {
		return f.report(op, path, &fs.PathError{Op: op, Path: path, Err: err})
	}
	return nil
}

// wrapFile takes the results of opening a file. It wraps the file, or reports the error.
func (f *filesystem) wrapFile(op, path string, inner vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, f.report(op, path, err)
	}
	return &file{File: inner, fs: f, path: path}, nil
}

func (f *filesystem) Create(path string) (vfs.File, error) {
	if err := f.checkSpace("create", path, 0); err != nil {
		return nil, err
	}
	inner, err := f.FS.Create(path)
	return f.wrapFile("create", path, inner, err)
}

func (f *filesystem) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	inner, err := f.FS.Open(path, opts...)
	return f.wrapFile("open", path, inner, err)
}

func (f *filesystem) OpenDir(path string) (vfs.File, error) {
	inner, err := f.FS.OpenDir(path)
	return f.wrapFile("open", path, inner, err)
}

func (f *filesystem) OpenForAppend(path string) (vfs.File, error) {
	inner, err := f.FS.OpenForAppend(path)
	return f.wrapFile("open", path, inner, err)
}

func (f *filesystem) ReuseForWrite(from, to string) (vfs.File, error) {
	if err := f.checkSpace("create", to, 0); err != nil {
		return nil, err
	}
	inner, err := f.FS.ReuseForWrite(from, to)
	return f.wrapFile("create", to, inner, err)
}

func (f *filesystem) MkdirAll(dir string, mode os.FileMode) error {
	if _, err := f.FS.Stat(dir); errors.Is(err, fs.ErrNotExist) { // a directory that exists needs no space
		if err := f.checkSpace("make", dir, 0); err != nil {
			return err
		}
	}
	return f.report("make", dir, f.FS.MkdirAll(dir, mode))
}

func (f *filesystem) Link(from, to string) error {
	if err := f.checkSpace("link", to, 0); err != nil {
		return err
	}
	return f.report("link", to, f.FS.Link(from, to))
}

func (f *filesystem) Rename(from, to string) error {
	return f.report("rename", to, f.FS.Rename(from, to))
}

func (f *filesystem) Remove(path string) error {
	return f.report("remove", path, f.FS.Remove(path))
}

func (f *filesystem) RemoveAll(path string) error {
	return f.report("remove", path, f.FS.RemoveAll(path))
}

func (f *filesystem) List(dir string) ([]string, error) {
	names, err := f.FS.List(dir)
	return names, f.report("list", dir, err)
}

func (f *filesystem) Stat(path string) (os.FileInfo, error) {
	info, err := f.FS.Stat(path)
	return info, f.report("stat", path, err)
}

// file is a file that was opened through a filesystem.
type file struct {
	vfs.File
	fs   *filesystem
	path string
}

func (f *file) Write(p []byte) (int, error) {
	if err := f.fs.checkSpace("write", f.path, len(p)); err != nil {
		return 0, err
	}
	n, err := f.File.Write(p)
	return n, f.fs.report("write", f.path, err)
}

func (f *file) WriteAt(p []byte, at int64) (int, error) {
	if err := f.fs.checkSpace("write", f.path, len(p)); err != nil {
		return 0, err
	}
	n, err := f.File.WriteAt(p, at)
	return n, f.fs.report("write", f.path, err)
}

func (f *file) Sync() error {
	if f.fs.o.Synced != nil {
		defer f.fs.o.Synced()
	}
	if err := f.fs.o.Disk.BeforeSync(); err != nil {
		return f.fs.report("sync", f.path, &fs.PathError{Op: "sync", Path: f.path, Err: err})
	}
	return f.fs.report("sync", f.path, f.File.Sync())
}

func (f *file) Read(p []byte) (int, error) {
	n, err := f.File.Read(p)
	return n, f.fs.report("read", f.path, err)
}

func (f *file) ReadAt(p []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(p, at)
	return n, f.fs.report("read", f.path, err)
}

func (f *file) Close() error { return f.fs.report("close", f.path, f.File.Close()) }
