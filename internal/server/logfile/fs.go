package logfile

import (
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/lni/vfs"
)

// Options says which files are logs. The zero value knows none.
type Options struct {
	// Log says which new files are logs. What is appended to them goes around the page cache where the system can do it.
	// Before another file of a log's directory is synced, the log is: such a file says where in the log something is, or
	// that it is nowhere else any more.
	Log func(path string) bool
	// Journal makes the logs durable; a log's Sync is then complete only with its next Commit. nil: each log does by itself.
	Journal *Journal
	// Room is repeated, from the beginning of a log, wherever the log's file has room for what comes; a power of two of
	// bytes, at most 512. A program that reads the file itself must know it for room. nil: zeros.
	Room []byte
}

// Wrap makes a file system that knows logs of one that does not.
func Wrap(inner vfs.FS, o Options) vfs.FS {
	if o.Log == nil {
		o.Log = func(string) bool { return false }
	}
	return &filesystem{FS: inner, o: o, filler: sync.OnceValue(func() []byte { return newFiller(o.Room) })}
}

type filesystem struct {
	vfs.FS
	o      Options
	logs   sync.Map // path -> *logFile that is open
	filler func() []byte
}

// Create makes a log of a new file that is to be one.
func (f *filesystem) Create(path string) (vfs.File, error) {
	inner, err := f.FS.Create(path)
	if err != nil {
		return nil, err
	}
	if plantedUnsynced && f.o.Log(path) {
		return unsynced(inner), nil
	}
	real, ok := inner.(systemFile)
	if !ok || !f.o.Log(path) {
		return f.wrapSibling(path, inner, nil)
	}
	l := newLogFile(diskFile{real}, f.filler())
	remove := func() {}
	if j := f.o.Journal; j != nil {
		name, err := filepath.Rel(filepath.Dir(j.path), path)
		if err != nil {
			return nil, errors.Join(err, inner.Close())
		}
		remove = j.add(l, name)
	}
	l.onClose = func() { f.logs.CompareAndDelete(path, l); remove() }
	f.logs.Store(path, l)
	return l, nil
}

// beside is an open file that is no log. If it may lie beside one, its syncs begin with that one's.
func (f *filesystem) wrapSibling(path string, inner vfs.File, err error) (vfs.File, error) {
	if err != nil || f.o.Log(path) {
		return inner, err
	}
	return &siblingFile{inner, f, path}, nil
}

// syncLogs syncs the logs that a file may tell of. Dragonboat's log does not: it has the index say where in a log the
// latest state is, and closes that log, when the state was written and not synced.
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

// Open finds in a file all that was written to it, also what a log has not passed on yet.
func (f *filesystem) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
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

// endOf says where a log ends that is being written.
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
	return f.wrapSibling(path, inner, err)
}

func (f *filesystem) ReuseForWrite(from, to string) (vfs.File, error) {
	inner, err := f.FS.ReuseForWrite(from, to)
	return f.wrapSibling(to, inner, err)
}

// Stat tells the size of a log without the room.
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

// file is an open file that is no log.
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
