package logfile

import (
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/lni/vfs"
)

// Options configures Wrap. With the zero value, no file is a log.
type Options struct {
	// Log reports whether a new file is a log. Logs are written with direct I/O where the system supports it. Before any other
	// file in a log's directory is synced, the log is synced. That file may be an index that points into the log, or a manifest
	// that makes the log the only copy of some data.
	Log func(path string) bool
	// Bulk reports whether a file may be very large. Such a file is written and deleted so that it does not delay the logs.
	Bulk func(path string) bool
	// Journal, if not nil, makes the logs durable: a log's Sync then completes only with its next Commit.
	Journal *Journal
	// FillPattern is the fill pattern of a log's preallocated space, aligned to the start of the file. Its length must be a power of
	// two, at most 512. A program that reads the file directly must recognize it. nil means zeros.
	FillPattern []byte
}

// Wrap returns a file system that treats the files selected by o.Log as logs.
func Wrap(inner vfs.FS, o Options) vfs.FS {
	if o.Log == nil {
		o.Log = func(string) bool { return false }
	}
	if o.Bulk == nil {
		o.Bulk = func(string) bool { return false }
	}
	filler := sync.OnceValue(func() []byte { return newFiller(o.FillPattern) })
	return &filesystem{FS: inner, o: o, filler: filler}
}

// filesystem is the result of Wrap. Each file that it opens is a log (logFile), or a sibling (siblingFile): any other file, which
// syncs the open logs of its directory before it syncs itself.
type filesystem struct {
	vfs.FS
	o      Options
	logs   sync.Map      // open logs: path -> *logFile
	filler func() []byte // returns a buffer full of the fill pattern, which all logs share
}

// Create creates a file, as a log if Options.Log selects it.
func (f *filesystem) Create(path string) (vfs.File, error) {
	inner, err := f.FS.Create(path)
	if err != nil {
		return nil, err
	}
	if plantedUnsynced && f.o.Log(path) { // an injected bug; never in a normal build
		return unsynced(inner), nil
	}
	file, isSystemFile := inner.(systemFile)
	if !isSystemFile || !f.o.Log(path) { // direct I/O needs a file of the operating system, not one in memory
		inner, _ = f.wrapBulk(path, inner, nil) // it fails only if it is given an error
		return f.wrapSibling(path, inner, nil)
	}

	l := newLogFile(diskFile{file}, f.filler())
	remove := func() {} // unregisters the log from the journal
	if j := f.o.Journal; j != nil {
		name, err := filepath.Rel(filepath.Dir(j.path), path)
		if err != nil {
			return nil, errors.Join(err, inner.Close())
		}
		remove = j.add(l, name)
	}
	l.onClose = func() {
		f.logs.CompareAndDelete(path, l)
		remove()
	}
	f.logs.Store(path, l)
	return l, nil
}

// wrapSibling wraps a file that is not a log, so that its Sync first syncs the logs in the same directory. inner and err are the
// results of opening it.
func (f *filesystem) wrapSibling(path string, inner vfs.File, err error) (vfs.File, error) {
	if err != nil || f.o.Log(path) {
		return inner, err
	}
	return &siblingFile{inner, f, path}, nil
}

// syncLogs syncs the logs in the directory of path, because the file at path may refer to their data. Dragonboat does not do so
// itself. For example, it writes an index with the position of a record that it has never synced.
func (f *filesystem) syncLogs(path string) error {
	var err error
	f.logs.Range(func(name, log any) bool {
		if filepath.Dir(name.(string)) == filepath.Dir(path) {
			err = log.(*logFile).syncNow()
		}
		return err == nil
	})
	return err
}

// Open opens a file for reading. For a log that is being written, the reader also sees the data that was still buffered.
func (f *filesystem) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	// If the file is a log that is being written, its reader must stop at end, before the preallocated space.
	end, limited, err := f.endOf(path)
	if err != nil {
		return nil, err
	}
	inner, err := f.FS.Open(path, opts...)
	if err == nil && limited {
		inner = &logReader{File: inner, end: end}
	}
	return f.wrapSibling(path, inner, err)
}

// endOf flushes the log at path and returns the end of its data. limited says that preallocated space may follow. It is false if
// no such log is being written.
func (f *filesystem) endOf(path string) (end int64, limited bool, err error) {
	if l, ok := f.logs.Load(path); ok {
		return l.(*logFile).syncForRead()
	}
	return 0, false, nil
}

func (f *filesystem) OpenDir(path string) (vfs.File, error) {
	inner, err := f.FS.OpenDir(path)
	return f.wrapSibling(path, inner, err)
}

func (f *filesystem) OpenForAppend(path string) (vfs.File, error) {
	inner, err := f.FS.OpenForAppend(path)
	inner, err = f.wrapBulk(path, inner, err)
	return f.wrapSibling(path, inner, err)
}

func (f *filesystem) ReuseForWrite(from, to string) (vfs.File, error) {
	inner, err := f.FS.ReuseForWrite(from, to)
	return f.wrapSibling(to, inner, err)
}

// Stat reports the size of a log without its preallocated space.
func (f *filesystem) Stat(path string) (os.FileInfo, error) {
	end, limited, err := f.endOf(path)
	if err != nil {
		return nil, err
	}
	info, err := f.FS.Stat(path)
	if err == nil && limited {
		info = sizedInfo{info, end}
	}
	return info, err
}

// siblingFile is an open file that is not a log, but may share a directory with logs.
type siblingFile struct {
	vfs.File
	fs   *filesystem
	path string
}

func (f *siblingFile) Sync() error {
	if err := f.fs.syncLogs(f.path); err != nil {
		return err
	}
	return f.File.Sync()
}
