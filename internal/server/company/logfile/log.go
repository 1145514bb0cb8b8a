package logfile

import (
	"errors"
	"io"
	"os"
	"sync"
	"syscall"

	"github.com/lni/vfs"
)

// Most of the cost of a log's sync is metadata: the file system must journal the file's new size, and that reserved blocks are
// now in use. To avoid that, small appends overwrite preallocated sectors, which are already part of the file and hold a fill
// pattern (Options.FillPattern). A sync is then a single direct write that is durable when it returns:
//
//	offset   …  written ┊ buffered  ┊ preallocated  ┊ reserved, not in the file
//	            ────────┊▇▇▇▇▇▇▇▇▇▇▇┊▒▒▒▒▒▒▒▒▒▒▒▒▒▒▒┊
//	              └──────────┴─────────┘ whole sectors, written by the next sync: the first repeats the bytes that
//	                                     were already written, and the last is padded with the fill pattern
//
// A write that passes the end of the preallocated space adds more, in proportion to the log's length, so a short log stays cheap.
// Large appends do not preallocate, because that would double the bytes written.
//
// After a kill or a power failure, a program that reads the file directly finds the fill pattern after the log's end. If the
// power failed during a sync, it may also find the pattern in sectors that this sync should have written. Everything else is as
// it was appended. Readers that use the wrapped file system never see preallocated space, and Close truncates it.
const (
	sector = 4096 // alignment of direct writes, in the file and in memory; no disk needs more

	smallBuffer  = 2 * sector // each log's own buffer, in which data may stay for a long time
	mediumBuffer = 128 << 10  // pooled buffer, held until the next flush
	largeBuffer  = 2 << 20    // pooled buffer, and the most data that one flush writes

	minPrealloc           = 16 << 10  // bytes of the first preallocation
	maxPrealloc           = 1 << 20   // bytes of the largest preallocation
	maxPreallocatingWrite = 128 << 10 // larger writes do not preallocate

	reserveFrom    = 1 << 20  // longer logs reserve disk space ahead, so that writes need not allocate blocks
	reserveDivisor = 4        // a log reserves a quarter of its length
	maxReserve     = 16 << 20 // bytes at a time
)

var (
	mediumBuffers = sync.Pool{New: func() any { return new(aligned(mediumBuffer)) }}
	largeBuffers  = sync.Pool{New: func() any { return new(aligned(largeBuffer)) }}
)

// logFile is an open log. One goroutine appends, while others may sync or read it.
//
// A log may have a journal, which is one file that takes the appends of several logs so that they share a sync (journal.go).
// The log's Sync then only records a request, and the journal's next Commit makes the data durable.
//
// The fields are mostly offsets in the file:
//
//	base ≤ written ≤ end()    the file has the data before written, and buffer has the data from base to end()
//	written < journaled       the data between them is durable only in the journal
//	end() < preallocated      the file continues with the fill pattern
//
// A log has one of three modes, and never returns to an earlier one. It starts with direct I/O. It is cached if the file system
// does not support that. It becomes plain, an ordinary file without a buffer, when it is closed or used in a way that logs do not
// support (makePlain).
type logFile struct {
	disk    logDisk
	filler  []byte // maxPrealloc bytes of the fill pattern
	onClose func() // unregisters the log from its file system and its journal

	journal *Journal // may be nil
	name    string   // the log's name in journal records

	// alwaysPreallocate makes every write that extends the file preallocate, so that the file's length seldom changes. It is set
	// for the journal's own file.
	alwaysPreallocate bool

	mu sync.Mutex // guards what follows

	// The buffer. Its memory is own or, while that is too small, pooled.
	base   int64   // file offset of buffer: written, rounded down to a sector
	buffer []byte  // the log's data from base on; aligned, with a capacity of whole sectors
	own    []byte  // the log's small buffer
	pooled *[]byte // a larger buffer from a pool, or nil

	written      int64 // end of the data that is in the file
	preallocated int64 // length of the file including preallocated space; 0 if there is none

	// These are used only with a journal. Sync sets the first two, and Journal.write sets journaled.
	syncRequested bool  // a Sync is waiting for a Commit
	requestedEnd  int64 // the log's end at that Sync
	journaled     int64 // the journal has the data from written up to here

	reserved int64 // end of the reserved disk space
	unsynced bool  // the file has changes that are not durable yet

	// The mode.
	cached bool // writes use the page cache
	plain  bool // calls go directly to the field disk
	closed bool
	failed error // the first failed write or sync; all later ones return it (LOGFILE3)
}

func newLogFile(disk logDisk, filler []byte) *logFile {
	own := aligned(smallBuffer)
	return &logFile{
		disk:     disk,
		filler:   filler,
		own:      own,
		buffer:   own[:0],
		onClose:  func() {},
		unsynced: true, // the file's creation is not durable yet
		cached:   disk.SetDirect(true) != nil,
	}
}

// end returns the length of the log, including the buffered data.
func (f *logFile) end() int64 { return f.base + int64(len(f.buffer)) }

// Write appends p to the buffer. The data reaches the file at the next sync, or when the largest buffer is full.
func (f *logFile) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.plain {
		return f.disk.Write(p)
	}
	if f.failed != nil {
		return 0, f.failed
	}

	for n := 0; n < len(p); {
		if err := f.makeSpace(len(p) - n); err != nil {
			return n, err
		}
		m := min(len(p)-n, cap(f.buffer)-len(f.buffer))
		f.buffer = append(f.buffer, p[n:n+m]...)
		n += m
	}
	return len(p), nil
}

// makeSpace makes space in the buffer for n more bytes if it can, and for at least one. It flushes only when the buffer is full and
// cannot grow. f.mu is held.
func (f *logFile) makeSpace(n int) error {
	free := cap(f.buffer) - len(f.buffer)
	if free >= n {
		return nil
	}
	grew := f.growBuffer(len(f.buffer) + n)
	if grew || free > 0 {
		return nil
	}
	return f.flush(false) // without a sync
}

// growBuffer switches to a larger pooled buffer, of at least n bytes if possible. It reports whether the buffer grew.
func (f *logFile) growBuffer(n int) bool {
	pool, size := &largeBuffers, largeBuffer
	if n <= mediumBuffer {
		pool, size = &mediumBuffers, mediumBuffer
	}
	if cap(f.buffer) >= size {
		return false
	}

	pooled := pool.Get().(*[]byte)
	f.buffer = append((*pooled)[:0], f.buffer...)
	f.releaseBuffer()
	f.pooled = pooled
	return true
}

// releaseBuffer returns the pooled buffer, if any. Another log may reuse it immediately, so its data must have been copied.
func (f *logFile) releaseBuffer() {
	if f.pooled == nil {
		return
	}
	if cap(*f.pooled) == mediumBuffer {
		mediumBuffers.Put(f.pooled)
	} else {
		largeBuffers.Put(f.pooled)
	}
	f.pooled = nil
}

// flush writes the buffered data to the file. With sync, it also makes the file durable. f.mu is held.
func (f *logFile) flush(sync bool) error {
	if f.failed != nil {
		return f.failed
	}
	if f.end() > f.written {
		// Write with direct I/O if possible, and otherwise through the page cache.
		if !f.cached {
			f.failed = f.flushDirect(sync)
		}
		if f.cached && f.failed == nil { // flushDirect may have fallen back to the page cache
			_, f.failed = f.disk.WriteAt(f.buffer[f.written-f.base:], f.written)
			f.unsynced = true
			if f.failed == nil && f.alwaysPreallocate && f.end() > f.preallocated {
				f.preallocateCached()
			}
		}
		if f.failed != nil {
			return f.failed
		}
		f.keepTail()
	}

	// A direct write with sync is durable by itself. Any other change needs a sync of the file.
	if sync && f.unsynced {
		f.failed = f.disk.Datasync()
		f.unsynced = f.failed != nil
	}
	if sync && f.failed == nil {
		f.syncRequested = false // this also completes a Sync that waits for a Commit
	}
	return f.failed
}

// flushDirect writes the buffer as whole sectors with direct I/O, and preallocates more space if none is left.
func (f *logFile) flushDirect(sync bool) error {
	n := len(f.buffer)
	whole := f.buffer[:(n+sector-1)/sector*sector]
	copy(whole[n:], f.filler[n%sector:]) // pad the last sector
	to := f.base + int64(len(whole))

	if to > max(f.reserved, reserveFrom) { // the log is long, and has used up its reserved space
		f.reserved = to + min(to/reserveDivisor, maxReserve)
		f.disk.Reserve(f.base, f.reserved-f.base)
	}

	var more []byte // the space to preallocate
	mayPreallocate := len(whole) <= maxPreallocatingWrite || f.alwaysPreallocate
	if to > f.preallocated && mayPreallocate {
		more = f.filler[:preallocSize(to)]
	}
	err := f.disk.WriteDirect(whole, more, f.base, sync)
	diskFull := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
	if diskFull && len(more) > 0 { // the data alone may still fit
		more = nil
		err = f.disk.WriteDirect(whole, nil, f.base, sync)
	}

	switch {
	case errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported): // the file system does not support this direct write
		return f.switchToCached()
	case err != nil:
		return err
	}

	f.preallocated = max(f.preallocated, to+int64(len(more)))
	f.unsynced = f.unsynced || !sync
	return nil
}

// preallocSize returns how many bytes a log of the given length preallocates.
func preallocSize(length int64) int64 { return min(max(length, minPrealloc), maxPrealloc) }

// preallocateCached writes the fill pattern after the log's end, through the page cache. It ignores errors such as a full disk,
// because the append itself has succeeded.
func (f *logFile) preallocateCached() {
	end := f.end()
	fill := f.filler[end%sector : preallocSize(end/sector*sector)] // keeps the pattern aligned, and ends at a sector boundary
	n, _ := f.disk.WriteAt(fill, end)
	f.preallocated = end + int64(n)
}

// length returns the file's length, including preallocated space.
func (f *logFile) length() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(f.preallocated, f.written)
}

// switchToCached turns direct I/O off for good, and truncates the preallocated space.
func (f *logFile) switchToCached() error {
	f.cached = true
	f.unsynced = true
	err := f.disk.SetDirect(false)
	if err == nil && f.preallocated > 0 {
		err = f.disk.Truncate(f.written)
		f.preallocated = 0
	}
	return err
}

// keepTail records that the buffer has been written, and drops its data, except for the last partial sector, which the next flush
// writes again.
func (f *logFile) keepTail() {
	f.written = f.end()
	from := len(f.buffer) - len(f.buffer)%sector
	f.buffer = append(f.own[:0], f.buffer[from:]...) // the two may overlap
	f.base += int64(from)
	f.releaseBuffer()
}

// Sync makes earlier appends durable, and blocks concurrent appends while it does. With a journal, it only requests that the next
// Commit do so.
func (f *logFile) Sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.plain {
		return f.disk.Sync()
	}
	if f.journal != nil && f.failed == nil {
		f.syncRequested = true
		f.requestedEnd = f.end()
		return nil
	}
	return f.flush(true)
}

// syncForRead flushes the buffer before the file is read, and returns the log's end. limited is true if preallocated space may
// follow. It also syncs, so that a power failure can interrupt at most one write.
func (f *logFile) syncForRead() (end int64, limited bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.plain {
		return 0, false, nil
	}
	err = f.flush(true)
	return f.end(), true, err
}

// makePlain turns the log into an ordinary file, before an operation that logs do not support: a read, a write at an offset, or a
// seek.
func (f *logFile) makePlain() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.plain {
		return nil
	}
	if err := f.flush(true); err != nil {
		return err
	}

	err := f.switchToCached()
	if err == nil {
		_, err = f.disk.Seek(f.written, io.SeekStart)
	}
	f.failed = err
	f.plain = err == nil
	return err
}

// Close flushes the log and truncates its preallocated space. The truncation need not be durable, because readers recognize the
// fill pattern.
func (f *logFile) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	var err error
	if !f.plain {
		mustSync := f.journal != nil // a later Commit or checkpoint could not sync a closed log
		err = f.flush(mustSync)
		if err == nil && max(f.preallocated, f.reserved) > f.written {
			err = f.disk.Truncate(f.written)
		}
		f.releaseBuffer() // still held after a failure
		f.plain = true
	}
	f.closed = true
	f.onClose() // from now on, Open treats it as an ordinary file
	return errors.Join(err, f.disk.Close())
}

// syncNow makes the log durable without the journal. It does nothing if the log has been closed.
func (f *logFile) syncNow() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.closed:
		return nil
	case f.plain:
		return f.disk.Sync()
	}
	return f.flush(true)
}

// Stat reports the size without the preallocated space.
func (f *logFile) Stat() (os.FileInfo, error) {
	end, limited, err := f.syncForRead()
	if err != nil {
		return nil, err
	}
	info, err := f.disk.Stat()
	if err == nil && limited {
		info = sizedInfo{info, end}
	}
	return info, err
}

func (f *logFile) ReadAt(p []byte, at int64) (int, error) {
	if err := f.makePlain(); err != nil {
		return 0, err
	}
	return f.disk.ReadAt(p, at)
}

func (f *logFile) Read(p []byte) (int, error) {
	if err := f.makePlain(); err != nil {
		return 0, err
	}
	return f.disk.Read(p)
}

func (f *logFile) WriteAt(p []byte, at int64) (int, error) {
	if err := f.makePlain(); err != nil {
		return 0, err
	}
	return f.disk.WriteAt(p, at)
}

// Seek(0, io.SeekCurrent) returns the log's end, which Dragonboat asks for once. Any other seek turns the log into an ordinary
// file.
func (f *logFile) Seek(offset int64, whence int) (int64, error) {
	if end, isLog := f.tell(); isLog && offset == 0 && whence == io.SeekCurrent {
		return end, nil
	}
	if err := f.makePlain(); err != nil {
		return 0, err
	}
	return f.disk.Seek(offset, whence)
}

// tell returns the log's end. isLog is false if it has become an ordinary file.
func (f *logFile) tell() (end int64, isLog bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.end(), !f.plain
}

var _ vfs.File = (*logFile)(nil)
