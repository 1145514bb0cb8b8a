package logfile

import (
	"errors"
	"io"
	"os"
	"sync"
	"syscall"

	"github.com/lni/vfs"
)

// A log is only appended to, synced every few appends, and hardly ever read. What a sync costs is what it has to write
// besides the bytes: the file's new size and that blocks which were only reserved are used now, through the file system's
// journal. So while appends are small, they go to sectors that are part of the file and were written before, with
// room (Options.Room). Such a sync is one write around the page cache that is durable when it returns:
//
//	offset   …  written ┊ gathered  ┊ room …        ┊ reserved, not in the file
//	            ────────┊▇▇▇▇▇▇▇▇▇▇▇┊▒▒▒▒▒▒▒▒▒▒▒▒▒▒▒┊
//	              └──────────┴─────────┘ whole sectors, written with the next sync: the written bytes in the first
//	                                     sector are written again as they are, what is left of the last is room
//
// When the room is used up, the write that ends behind it brings more, in proportion to the log's length: a log that
// stays short costs little. Large appends bring no room, for they would be written twice.
//
// A program that reads the file itself, after a kill or a power failure, finds room behind the log's end. After a power
// failure in the middle of a sync it may also find sectors of room within what that sync was to write. All else is as it
// was appended. A program that reads through the file system does not see the room, and Close takes it out of the file.
const (
	sector = 4096 // what direct writes are aligned to, in the file and in memory; no disk asks for more

	smallBuffer  = 2 * sector // bytes a log has for itself: it may stay gathered for long
	mediumBuffer = 128 << 10  // bytes that are lent to an append until it is synced
	largeBuffer  = 2 << 20    // bytes of one write at most

	minPrealloc           = 16 << 10  // bytes that a log gets at first
	maxPrealloc           = 1 << 20   // and at most, when it has as many
	maxPreallocatingWrite = 128 << 10 // bytes of a write that brings more room

	reserveFrom    = 1 << 20  // bytes from which on a log has more reserved: that spares writes the search for blocks
	reserveDivisor = 4        // a log reserves a quarter of its length
	maxReserve     = 16 << 20 // bytes at a time
)

var (
	mediumBuffers = sync.Pool{New: func() any { b := aligned(mediumBuffer); return &b }}
	largeBuffers  = sync.Pool{New: func() any { b := aligned(largeBuffer); return &b }}
)

// logFile is an open log. One goroutine appends; a sync, or a reader, may come beside it.
type logFile struct {
	disk    logDisk
	filler  []byte // what room looks like, mostRoom of it
	onClose func()

	journal *Journal // nil: none
	name    string   // in the journal

	// alwaysRoom makes every write that extends the file add room, so that the file's length seldom changes.
	alwaysPreallocate bool

	mu            sync.Mutex
	base          int64  // where buffer belongs: the sector that written is in
	buffer        []byte // what was appended from base on; its capacity is whole sectors, and it begins like one
	own           []byte
	pooled        *[]byte // buffer, when it is not own
	written       int64   // what was appended up to here is in the file; base+len(buffer) is the end of what was appended
	preallocated  int64   // how long the file is with its room; 0: it has none
	syncRequested bool    // a Sync waits for a Commit
	requestedEnd  int64   // of all up to here
	journaled     int64   // the journal has what is not written, up to here
	reserved      int64   // up to here
	unsynced      bool    // the file has something that no sync has seen
	cached        bool    // by way of the page cache: the file system or the disk does not do otherwise
	plain         bool    // it was used as a log is not, or closed, and is an ordinary file now
	closed        bool    // closed
	failed        error   // a write or sync failed, so something is missing in the file: nothing more is appended or synced (LOGFILE3)
}

func newLogFile(disk logDisk, filler []byte) *logFile {
	own := aligned(smallBuffer)
	return &logFile{disk: disk, filler: filler, own: own, buffer: own[:0], onClose: func() {},
		unsynced: true, // that there is a file
		cached:   disk.SetDirect(true) != nil}
}

func (f *logFile) end() int64 { return f.base + int64(len(f.buffer)) }

// Write gathers what is appended, until a sync or until it is too much.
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
		if free := cap(f.buffer) - len(f.buffer); free < len(p)-n && !f.growBuffer(len(f.buffer)+len(p)-n) && free == 0 {
			if err := f.flush(false); err != nil {
				return n, err
			}
		}
		m := min(len(p)-n, cap(f.buffer)-len(f.buffer))
		f.buffer = append(f.buffer, p[n:n+m]...)
		n += m
	}
	return len(p), nil
}

// borrow takes a larger buffer, of n bytes if there are such, and says whether it did.
func (f *logFile) growBuffer(n int) bool {
	from, pool := cap(f.buffer), &largeBuffers
	if n <= mediumBuffer {
		pool = &mediumBuffers
	}
	if from == largeBuffer || from == mediumBuffer && pool == &mediumBuffers {
		return false
	}
	pooled := pool.Get().(*[]byte)
	f.buffer = append((*pooled)[:0], f.buffer...)
	f.releaseBuffer()
	f.pooled = pooled
	return true
}

// giveBack ends the use of a lent buffer. Another log may write into it at once: what it had must have been copied.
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

// put writes what is gathered, and makes that durable if asked to.
func (f *logFile) flush(sync bool) error {
	if f.failed != nil {
		return f.failed
	}
	if f.end() > f.written {
		if !f.cached {
			f.failed = f.flushDirect(sync)
		}
		if f.cached && f.failed == nil { // direct may have found that it must be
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
	if sync && f.unsynced {
		f.failed = f.disk.Datasync()
		f.unsynced = f.failed != nil
	}
	f.syncRequested = f.syncRequested && (!sync || f.failed != nil)
	return f.failed
}

// direct writes the sectors of what is gathered around the page cache, and more room if it is used up.
func (f *logFile) flushDirect(sync bool) error {
	n := len(f.buffer)
	whole := f.buffer[:(n+sector-1)/sector*sector]
	copy(whole[n:], f.filler[n%sector:])
	to := f.base + int64(len(whole))
	if to > max(f.reserved, reserveFrom) {
		f.reserved = to + min(to/reserveDivisor, maxReserve)
		f.disk.Reserve(f.base, f.reserved-f.base)
	}
	var more []byte
	if to > f.preallocated && (len(whole) <= maxPreallocatingWrite || f.alwaysPreallocate) {
		more = f.filler[:min(max(to, minPrealloc), maxPrealloc)]
	}
	err := f.disk.WriteDirect(whole, more, f.base, sync)
	if len(more) > 0 && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) { // what is appended may fit without
		more = nil
		err = f.disk.WriteDirect(whole, nil, f.base, sync)
	}
	switch {
	case errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported): // not with this alignment, not in this system
		return f.switchToCached()
	case err != nil:
		return err
	}
	f.preallocated = max(f.preallocated, to+int64(len(more)))
	f.unsynced = f.unsynced || !sync
	return nil
}

// addCachedRoom writes room after the log's end, through the page cache. A full disk is no failure: the append has fitted.
func (f *logFile) preallocateCached() {
	end := f.end()
	n, _ := f.disk.WriteAt(f.filler[end%sector:min(max(end/sector*sector, minPrealloc), maxPrealloc)], end)
	f.preallocated = end + int64(n)
}

// length returns how long the file is, including its room.
func (f *logFile) length() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(f.preallocated, f.written)
}

// throughCache leaves the rest of the log to the page cache, and takes the room out of the file.
func (f *logFile) switchToCached() error {
	f.cached, f.unsynced = true, true
	err := f.disk.SetDirect(false)
	if err == nil && f.preallocated > 0 {
		err = f.disk.Truncate(f.written)
		f.preallocated = 0
	}
	return err
}

// keepTail leaves in the buffer what the next write of the last sector begins with.
func (f *logFile) keepTail() {
	f.written = f.end()
	from := len(f.buffer) - len(f.buffer)%sector
	f.buffer = append(f.own[:0], f.buffer[from:]...) // to the left, if it is the same memory
	f.base += int64(from)
	f.releaseBuffer()
}

// Sync makes durable what was appended before, or has the journal's next Commit do it. What is appended meanwhile waits.
func (f *logFile) Sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.plain {
		return f.disk.Sync()
	}
	if f.journal != nil && f.failed == nil {
		f.syncRequested, f.requestedEnd = true, f.end()
		return nil
	}
	return f.flush(true)
}

// settle writes what is gathered, before the file is read, and says where the log ends, if there may be room
// behind it. It is synced as well: a power failure then finds only one unfinished write.
func (f *logFile) syncForRead() (end int64, limited bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.plain {
		return 0, false, nil
	}
	err = f.flush(true)
	return f.end(), true, err
}

// otherwise makes an ordinary file of a log that is used as a log is not.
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
	f.failed, f.plain = err, err == nil
	return err
}

// Close takes the room out of the file. That need not be durable: a reader that finds room knows what it is.
func (f *logFile) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	var err error
	if !f.plain {
		if err = f.flush(f.journal != nil); err == nil && max(f.preallocated, f.reserved) > f.written { // the journal cannot sync it later
			err = f.disk.Truncate(f.written)
		}
		f.releaseBuffer() // after a failure
		f.plain = true
	}
	f.closed = true
	f.onClose() // a reader that opens it by name from here on finds no room
	return errors.Join(err, f.disk.Close())
}

// durable is Sync for a caller that does not know whether the log is still open.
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

// Stat tells the size without the room.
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

// Seek tells where the log ends, which its writer asks once. A seek to another place makes an ordinary file of it.
func (f *logFile) Seek(offset int64, whence int) (int64, error) {
	if end, isLog := f.tell(); isLog && offset == 0 && whence == io.SeekCurrent {
		return end, nil
	}
	if err := f.makePlain(); err != nil {
		return 0, err
	}
	return f.disk.Seek(offset, whence)
}

func (f *logFile) tell() (end int64, isLog bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.end(), !f.plain
}

var _ vfs.File = (*logFile)(nil)
