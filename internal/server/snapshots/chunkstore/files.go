package chunkstore

import (
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dmalloc/internal/server/faults/powerfs"
	"dmalloc/internal/sys/platform"
)

// defaultFS is Pebble's default file system, with private modes, and with its changes tracked for simulated power failures.
var defaultFS vfs.FS = privateFS{trackedFS{vfs.Default}}

// trackedFS reports all changes to package powerfs, so that a simulated power failure can undo those that were not synced.
type trackedFS struct{ vfs.FS }

// track opens a file with open, and wraps it if powerfs tracks its path. flag has the os.O_* flags that describe what open does.
func track(path string, flag int, open func() (vfs.File, error)) (vfs.File, error) {
	f, tracker, err := powerfs.Track(path, flag, open)
	if tracker == nil {
		return f, err
	}
	return trackedFile{f, tracker}, nil
}

func (s trackedFS) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return track(path, os.O_CREATE|os.O_TRUNC, func() (vfs.File, error) {
		return s.FS.Create(path, category)
	})
}

func (s trackedFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	return track(path, os.O_RDONLY, func() (vfs.File, error) {
		return s.FS.Open(path, options...)
	})
}

func (s trackedFS) OpenReadWrite(
	path string,
	category vfs.DiskWriteCategory,
	options ...vfs.OpenOption,
) (vfs.File, error) {
	return track(path, os.O_CREATE, func() (vfs.File, error) {
		return s.FS.OpenReadWrite(path, category, options...)
	})
}

func (s trackedFS) OpenDir(path string) (vfs.File, error) {
	return track(path, os.O_RDONLY, func() (vfs.File, error) {
		return s.FS.OpenDir(path)
	})
}

func (s trackedFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := s.Rename(from, to); err != nil {
		return nil, err
	}
	return s.OpenReadWrite(to, category)
}

func (trackedFS) MkdirAll(path string, perm os.FileMode) error { return powerfs.MkdirAll(path, perm) }
func (trackedFS) Rename(from, to string) error                 { return powerfs.Rename(from, to) }
func (trackedFS) Remove(path string) error                     { return powerfs.Remove(path) }
func (trackedFS) RemoveAll(path string) error                  { return powerfs.RemoveAll(path) }
func (s trackedFS) Unwrap() vfs.FS                             { return s.FS }

// trackedFile reports the writes and syncs of a file to its tracker.
type trackedFile struct {
	vfs.File
	tracker *powerfs.Tracker
}

func (f trackedFile) Write(p []byte) (n int, err error) {
	err = f.tracker.Write(len(p), func() error {
		n, err = f.File.Write(p)
		return err
	})
	return n, err
}

func (f trackedFile) WriteAt(p []byte, at int64) (n int, err error) {
	err = f.tracker.WriteAt(at, len(p), func() error {
		n, err = f.File.WriteAt(p, at)
		return err
	})
	return n, err
}

func (f trackedFile) Sync() error     { return f.tracker.Sync(f.File.Sync) }
func (f trackedFile) SyncData() error { return f.tracker.Sync(f.File.SyncData) }

// SyncTo usually only starts the write-back, which makes nothing durable. If it falls back to a full sync, it returns true.
// Pebble then relies on the data being durable, so the tracker must count that sync too.
func (f trackedFile) SyncTo(length int64) (fullSync bool, err error) {
	// On macOS (not Native), SyncTo would make a slow F_FULLFSYNC. For a temporary file, use the tracker's Sync instead.
	if !platform.Native && f.tracker.Temporary() {
		return true, f.Sync()
	}
	fullSync, err = f.File.SyncTo(length)
	if fullSync {
		err = f.tracker.Sync(func() error { return err }) // the sync has already happened, so this only reports its result
	}
	return fullSync, err
}

func (f trackedFile) Close() error {
	f.tracker.Close()
	return f.File.Close()
}
