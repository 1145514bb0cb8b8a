package chunkstore

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/golang/snappy"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

const (
	packBytes  = 128 << 20 // size at which a new pack starts
	writeBytes = 1 << 20   // size at which the write buffer is written to the file
	packPrefix = "pieces-"
	packSuffix = ".blob"
)

// packs manages the append-only files that hold the chunk bodies. The space of a deleted chunk is reclaimed only when its file is
// removed. Only the active pack grows. Its bytes are in three parts:
//
//	0 ── durable ── synced ── written to the file ── active.size-len(buf) ── only in buf ── active.size
type packs struct {
	files   vfs.FS
	dir     string
	maxSize uint64 // size at which a new pack starts

	compressed []byte // scratch space for add; guarded by Store.mu

	mu      sync.RWMutex     // guards the fields below; writers also hold Store.mu, which suffices for reading
	all     map[uint64]*pack // by number
	last    uint64           // the highest pack number used so far
	active  *pack            // pack number last, which receives new bodies; if nil, the next body starts a pack
	buf     []byte           // the tail of the active pack that is not yet written to its file
	synced  uint64           // the length of the active pack's durable prefix
	syncErr error            // set after a failed sync, which leaves the file's contents unknown
}

// pack is one file.
type pack struct {
	file       vfs.File  // nil if the file is missing
	stamp      fileStamp // of the file, as this process found or left it
	size       uint64    // its length; for the active pack, this includes packs.buf
	live       uint64    // bytes of referenced chunks
	storedLive uint64    // the value of live that was last written to Pebble
}

// location is the position of a body in a pack. The body is compressed if length is less than the chunk's size.
type location struct{ pack, offset, length uint64 }

func (p *packs) path(number uint64) string {
	return p.files.PathJoin(p.dir, fmt.Sprintf("%s%06d%s", packPrefix, number, packSuffix))
}

// packNumber is the inverse of path, for the name of a file.
func packNumber(name string) (number uint64, isPack bool) {
	digits, isPack := strings.CutPrefix(name, packPrefix)
	number, err := strconv.ParseUint(strings.TrimSuffix(digits, packSuffix), 10, 64)
	return number, isPack && err == nil
}

// open opens the packs that the index lists, which are the keys of live. Its values are their live bytes. Any other pack in the
// directory is the leftover of a crash, and open removes it unless readOnly is set.
func (p *packs) open(live map[uint64]uint64, readOnly bool) error {
	p.all = map[uint64]*pack{}
	names, err := p.files.List(p.dir)
	if err != nil {
		return err
	}

	for _, name := range names {
		number, isPack := packNumber(name)
		if !isPack {
			continue
		}
		p.last = max(p.last, number)
		bytes, known := live[number]
		if !known && readOnly {
			continue
		}
		if !known {
			if err := p.files.Remove(p.path(number)); err != nil {
				return err
			}
			continue
		}
		p.all[number] = &pack{live: bytes, storedLive: bytes}
		if err := p.reopen(number); err != nil { // sets the pack's file, stamp and size
			return err
		}
	}

	// A pack whose file is missing gets size 0, so reads report damage.
	for number, bytes := range live {
		p.last = max(p.last, number)
		if p.all[number] == nil {
			p.all[number] = &pack{live: bytes, storedLive: bytes}
		}
	}
	return nil
}

func (p *packs) close() (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.all {
		if x.file != nil {
			err = errors.Join(err, x.file.Close())
		}
	}
	clear(p.all)
	p.active = nil
	p.buf = nil
	return err
}

// numbers returns the numbers of all packs, in ascending order.
func (p *packs) numbers() []uint64 {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return slices.Sorted(maps.Keys(p.all))
}

// bytes returns the total size of the packs.
func (p *packs) bytes() (sum uint64) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, x := range p.all {
		sum += x.size
	}
	return sum
}

// startPack syncs the active pack and creates the next one.
func (p *packs) startPack() error {
	if err := p.sync(); err != nil {
		return err
	}
	f, err := p.files.OpenReadWrite(p.path(p.last+1), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err := syncDir(p.files, p.dir); err != nil {
		return errors.Join(err, f.Close())
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.last++
	p.active = &pack{file: f, stamp: stampOf(f.Stat())}
	p.synced = 0
	p.all[p.last] = p.active
	return nil
}

// add appends a chunk's body, compressed if that shortens it by an eighth.
func (p *packs) add(n image.Name, chunk image.Piece) (location, error) {
	body := chunk.Body
	p.compressed = snappy.Encode(p.compressed[:cap(p.compressed)], body)
	if len(p.compressed) < len(body)-len(body)/8 {
		body = p.compressed
	}
	return p.append(n, entry{kind: chunk.Kind, size: uint64(len(chunk.Body))}, body)
}

// append adds a body, as it is to be stored, to the active pack. e has the chunk's kind and size.
func (p *packs) append(n image.Name, e entry, body []byte) (l location, err error) {
	if p.active == nil || p.active.size >= p.maxSize {
		err = p.startPack()
	} else if p.bufferFull() {
		err = p.writeBuffer()
	}
	if err != nil {
		return l, err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	begin := len(p.buf)
	e.length = uint64(len(body))
	if e.length >= minHeadedBytes { // a header lets a sequential reader find the body without the index (sequential.go)
		p.buf = appendHeader(p.buf, n, e)
	}
	p.buf = append(p.buf, body...)
	p.active.size += uint64(len(p.buf) - begin)
	return location{pack: p.last, offset: p.active.size - e.length, length: e.length}, nil
}

// bufferFull reports whether the next append will first write the buffer to the file.
func (p *packs) bufferFull() bool { return len(p.buf) >= writeBytes }

// writeBuffer writes the buffer to the file and starts the write-back to disk. If the write fails, for example on a full disk,
// the buffer is kept for a retry.
func (p *packs) writeBuffer() error {
	if p.syncErr != nil || len(p.buf) == 0 {
		return p.syncErr
	}

	// The stamp (size, modification time and inode) is how CheckFiles detects changes by other programs. Update it after the
	// write only if it was current before. Otherwise this write would hide such a change.
	untouched := stampOf(p.active.file.Stat()) == p.active.stamp
	offset := int64(p.active.size) - int64(len(p.buf))
	_, err := p.active.file.WriteAt(p.buf, offset)
	if untouched {
		p.active.stamp = stampOf(p.active.file.Stat())
	}
	if err != nil {
		return err
	}

	p.mu.Lock()
	p.buf = p.buf[:0]
	p.mu.Unlock()
	_, err = p.active.file.SyncTo(int64(p.active.size))
	return p.recordSyncErr(err)
}

// recordSyncErr makes the failure of a sync permanent, and returns p.syncErr.
func (p *packs) recordSyncErr(err error) error {
	if err != nil {
		p.syncErr = fmt.Errorf("%w; restart this node to use snapshots again", err)
	}
	return p.syncErr
}

// unsyncedBytes returns the number of bytes that may not be durable yet.
func (p *packs) unsyncedBytes() uint64 {
	if p.active == nil {
		return 0
	}
	return p.active.size - p.synced
}

// isUnsynced reports whether a body may not be durable yet.
func (p *packs) isUnsynced(l location) bool {
	return p.active != nil && l.pack == p.last && l.offset+l.length > p.synced
}

// sync makes all appended bodies durable.
func (p *packs) sync() error {
	if p.unsyncedBytes() == 0 {
		return p.syncErr
	}
	if err := p.writeBuffer(); err != nil {
		return err
	}
	if err := p.recordSyncErr(p.active.file.SyncData()); err != nil {
		return err
	}
	p.synced = p.active.size
	return nil
}

// discardBuffer drops the bodies that are not yet written to the file. They must all be unreferenced.
func (p *packs) discardBuffer() {
	if len(p.buf) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active.size -= uint64(len(p.buf))
	p.buf = p.buf[:0]
	p.synced = min(p.synced, p.active.size)
}

// updateLive adds a body to its pack's live bytes, or subtracts it if isLive is false.
func (p *packs) updateLive(l location, isLive bool) {
	x := p.all[l.pack]
	if x == nil {
		return
	}
	if isLive {
		x.live += l.length
	} else {
		x.live -= min(x.live, l.length)
	}
}

// contains reports whether a location is within its pack.
func (p *packs) contains(l location) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.all[l.pack].contains(l)
}

// contains reports whether a location is within the pack, which may be nil.
func (x *pack) contains(l location) bool {
	if x == nil || x.file == nil {
		return false
	}
	return l.offset <= x.size && l.length <= x.size-l.offset
}

// read returns the bytes at a location, without decompressing them.
func (p *packs) read(l location) ([]byte, error) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	x := p.all[l.pack]
	if !x.contains(l) || l.length > uint64(snappy.MaxEncodedLen(image.MaxBody)) {
		return nil, message.Errorf(message.Corrupt, "the snapshots on this disk are damaged: file %s does not contain %d bytes at offset %d", p.path(l.pack), l.length, l.offset)
	}

	b := make([]byte, l.length)
	written := x.size - uint64(len(p.buf))
	if x == p.active && l.offset >= written { // the body is still in the buffer
		copy(b, p.buf[l.offset-written:])
		return b, nil
	}
	if _, err := x.file.ReadAt(b, int64(l.offset)); err != nil {
		return nil, fmt.Errorf("read the snapshots: %w", err)
	}
	return b, nil
}

// body returns the body at a location, decompressed if necessary. size is its uncompressed size.
func (p *packs) body(l location, size uint64) ([]byte, error) {
	b, err := p.read(l)
	if err != nil {
		return nil, err
	}
	if b, ok := decompress(b, size); ok {
		return b, nil
	}
	return nil, message.Errorf(message.Corrupt, "the snapshots on this disk are damaged: the %d bytes in %s at offset %d are not a valid chunk of %d bytes", l.length, p.path(l.pack), l.offset, size)
}

// chunk reads a chunk and verifies it against its name.
func (p *packs) chunk(n image.Name, e entry) (image.Piece, error) {
	body, err := p.body(e.location, e.size)
	chunk := image.Piece{Kind: e.kind, Body: body}
	if err == nil && chunk.Name() == n {
		return chunk, nil
	}
	return image.Piece{}, message.Errorf(message.Corrupt, "snapshot chunk %s is damaged on this node's disk", n)
}

// decompress returns the body of size bytes that is stored as b. ok is false if b is damaged.
func decompress(b []byte, size uint64) (body []byte, ok bool) {
	if uint64(len(b)) == size { // stored uncompressed
		return b, true
	}
	if n, err := snappy.DecodedLen(b); err != nil || uint64(n) != size || size > image.MaxBody {
		return nil, false
	}
	body, err := snappy.Decode(nil, b)
	return body, err == nil
}

// compactionCandidates returns the packs to compact next, and the total garbage in all empty and sparse packs. If any packs have
// no live chunks, it returns only those, which free space without any copying. Otherwise it returns the oldest sparse packs, with
// at most limit bytes of live data in total, but at least one if there is any. The result is sorted, because compact searches it.
func (p *packs) compactionCandidates(limit uint64) (all []uint64, reclaimable uint64) {
	var sparse []uint64
	for number, x := range p.all {
		dead := x.size - min(x.size, x.live) // a truncated file can be shorter than its live bytes
		if x.live == 0 {
			all = append(all, number)
			reclaimable += dead
		} else if dead > x.size/garbageDivisor { // more than a quarter
			sparse = append(sparse, number)
			reclaimable += dead
		}
	}
	if len(all) > 0 {
		slices.Sort(all)
		return all, reclaimable
	}

	slices.Sort(sparse)
	moved := uint64(0)
	for i, number := range sparse {
		moved += p.all[number].live
		if i > 0 && moved > limit {
			return sparse[:i], reclaimable
		}
	}
	return sparse, reclaimable
}

// sealIfActive syncs and retires the active pack if it is among the given ones, so that the next body starts a new pack.
func (p *packs) sealIfActive(all []uint64) error {
	if p.active == nil || !slices.Contains(all, p.last) {
		return nil
	}
	if err := p.sync(); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.active = nil
	return nil
}

// remove deletes a pack. It must have no live chunks, and Pebble must no longer list it.
func (p *packs) remove(number uint64) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	x := p.all[number]
	delete(p.all, number)
	if x == nil || x.file == nil {
		return nil
	}
	closeErr := x.file.Close()
	if err := p.files.Remove(p.path(number)); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(closeErr, err)
	}
	return closeErr
}
