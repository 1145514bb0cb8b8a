package powerfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/platform"
)

// This file records what Disk.Fail needs in order to undo a file's unsynced writes: the file's size at its last sync, and the
// old content of the synced bytes that have been overwritten since. A sync commits the writes, which means that it forgets that
// record.
//
// Each tracked operation read-locks Disk.power, which keeps Fail from running in the middle of it. Once the simulated failure has
// begun, a sync never returns (hang), as on a machine without power.

const (
	blockSize = 4096     // what the disk writes completely or not at all
	maxUndo   = 16 << 20 // bytes of overwritten content kept for one file; beyond them its writes count as durable
)

// overwrite is synced content that an unsynced write has replaced.
type overwrite struct {
	at  int64
	old []byte
}

// unsynced reports whether a file has writes that a power failure could lose. e.mu is held.
func (e *entry) unsynced() bool { return e.size > e.syncedSize || len(e.undo) > 0 }

// commitData makes the content of a file final. e.mu is held.
func (e *entry) commitData() {
	clear(e.undo)
	e.syncedSize = e.size
	e.undo = e.undo[:0]
	e.undoBytes = 0
}

// Descriptor is an open file of the operating system. It must be readable if it is written.
type Descriptor interface{ Fd() uintptr }

// Tracker follows one open file or directory. Each method takes the real operation as a function. A nil Tracker only calls it.
type Tracker struct {
	disk    *Disk
	entry   *entry
	fd      int
	appends bool // the file was opened with O_APPEND
	dir     bool
	closed  atomic.Bool
}

// Track calls open, which opens path with the flags of os.OpenFile, and returns the file's Tracker: nil if no Disk tracks the path.
// It is for libraries that have a file type of their own; others use OpenFile.
func Track[F Descriptor](path string, flag int, open func() (F, error)) (F, *Tracker, error) {
	d, abs := diskOf(path)
	if d == nil {
		f, err := open()
		return f, nil, err
	}

	d.power.RLock() // keeps Fail from running during the operation
	defer d.power.RUnlock()
	d.mu.Lock()
	defer d.mu.Unlock()

	created := false
	if flag&os.O_CREATE != 0 {
		_, err := os.Lstat(abs)
		created = errors.Is(err, fs.ErrNotExist)
	}
	f, err := open()
	if err != nil {
		return f, nil, err
	}
	info, err := os.Stat(abs)
	if err != nil { // it was removed just now, so nothing of it can be lost
		return f, nil, nil
	}

	// Record a new name in its directory. Then find the file's entry, or make one that takes the present content as synced.
	if created {
		d.record(abs, nameChange{})
	}
	e := d.entries[abs]
	replaced := e != nil && !created && e.info != nil && !os.SameFile(e.info, info)
	if e == nil || created || replaced {
		e = &entry{path: abs, size: info.Size(), syncedSize: info.Size()}
		d.entries[abs] = e
	}
	e.info = info
	e.handles++
	if flag&os.O_TRUNC != 0 {
		e.truncated(0)
	}
	return f, &Tracker{
		disk:    d,
		entry:   e,
		fd:      int(f.Fd()),
		appends: flag&os.O_APPEND != 0,
		dir:     info.IsDir(),
	}, nil
}

// WriteAt tracks a write of n bytes at an offset. For a file with O_DIRECT, both are multiples of 4 KiB.
func (t *Tracker) WriteAt(at int64, n int, write func() error) error {
	if t == nil {
		return write()
	}
	t.disk.power.RLock()
	defer t.disk.power.RUnlock()
	e := t.entry
	e.mu.Lock()
	defer e.mu.Unlock() // held during the write, or a concurrent sync would discard the old content too early

	saved := true
	if at < e.syncedSize { // it overwrites synced bytes
		saved = t.save(at, n)
	}
	err := write()
	e.size = max(e.size, at+int64(n)) // an overestimate if the write failed, which only lets Fail undo less
	if !saved {                       // the write cannot be undone, so treat the whole file as synced
		e.commitData()
	}
	return err
}

// save keeps the synced content that a write is about to replace, and reports whether it could. The entry's mutex is held.
func (t *Tracker) save(at int64, n int) bool {
	e := t.entry
	want := int(min(int64(n), e.syncedSize-at))
	if e.undoBytes+want > maxUndo {
		return false
	}

	var old []byte
	if at%blockSize == 0 && n%blockSize == 0 { // the file may have been opened with O_DIRECT, which requires an aligned buffer
		old = alignedBlocks(want)
	} else {
		old = make([]byte, want)
	}
	got, err := unix.Pread(t.fd, old, at)
	if err != nil || got < want {
		return false
	}
	e.undo = append(e.undo, overwrite{at: at, old: old[:want]})
	e.undoBytes += want
	return true
}

// alignedBlocks returns a buffer of at least n bytes that O_DIRECT accepts.
func alignedBlocks(n int) []byte {
	n = (n + blockSize - 1) / blockSize * blockSize
	b := make([]byte, n+blockSize)
	skip := int(-uintptr(unsafe.Pointer(&b[0])) & (blockSize - 1)) // bytes up to the next block boundary
	return b[skip : skip+n]
}

// Write tracks a write of n bytes at the file's current offset.
func (t *Tracker) Write(n int, write func() error) error {
	if t == nil {
		return write()
	}
	whence := io.SeekCurrent
	if t.appends {
		whence = io.SeekEnd
	}
	at, err := unix.Seek(t.fd, 0, whence)
	if err != nil {
		return write() // the file is closed, which write will report
	}
	return t.WriteAt(at, n, write)
}

// WriteSync tracks a write that is durable when it returns, as with O_DSYNC. It counts as a sync of the whole file.
func (t *Tracker) WriteSync(at int64, n int, write func() error) error {
	if t == nil {
		return write()
	}
	if t.disk.failing.Load() { // the simulated power failure has begun
		_ = t.WriteAt(at, n, write) // it is in progress when the power fails, and may be torn
		hang()
	}
	return t.sync(at+int64(n), write)
}

// syncTemporary is a variable so that tests can see which syncs reach it.
var syncTemporary = platform.SyncTemporary

// Temporary reports whether the file is deleted on exit.
func (t *Tracker) Temporary() bool { return t != nil && t.disk.temporary }

// Sync tracks an fsync or fdatasync. For a temporary file, it may make a cheaper call instead (POWERFS6).
func (t *Tracker) Sync(sync func() error) error {
	if t == nil {
		return sync()
	}
	if t.disk.failing.Load() {
		hang()
	}
	if t.disk.temporary && !t.closed.Load() { // the descriptor of a closed file may belong to another one by now
		return t.sync(0, func() error { return syncTemporary(uintptr(t.fd), sync) })
	}
	return t.sync(0, sync)
}

// sync calls the real sync, and then commits the changes. That includes those made during the call, which may well be on the disk.
// It also commits them after an error, because the disk's state is then unknown. size is the end of the write for WriteSync, and
// otherwise 0.
func (t *Tracker) sync(size int64, sync func() error) error {
	t.disk.power.RLock()
	defer t.disk.power.RUnlock()
	err := sync()
	e := t.entry

	if t.dir {
		t.disk.mu.Lock()
		defer t.disk.mu.Unlock()
		e.commitNames(len(e.names))
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.size = max(e.size, size)
	e.commitData()
	return err
}

// Truncate tracks a change of the file's size.
func (t *Tracker) Truncate(size int64, truncate func() error) error {
	if t == nil {
		return truncate()
	}
	t.disk.power.RLock()
	defer t.disk.power.RUnlock()
	err := truncate()
	if err == nil {
		t.entry.truncated(size)
	}
	return err
}

// truncated forgets the old content after the new end of a file.
func (e *entry) truncated(size int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.size = size
	e.syncedSize = min(e.syncedSize, size)
	e.undo = slices.DeleteFunc(e.undo, func(o overwrite) bool { return o.at >= size })
	for i, o := range e.undo {
		e.undo[i].old = o.old[:min(int64(len(o.old)), size-o.at)]
	}
}

// Close ends the tracking of this handle. What it left unsynced can still be lost.
func (t *Tracker) Close() {
	if t == nil {
		return
	}
	t.disk.mu.Lock()
	defer t.disk.mu.Unlock()
	if !t.closed.Swap(true) {
		t.entry.handles--
		t.disk.release(t.entry)
	}
}
