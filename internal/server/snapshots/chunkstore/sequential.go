package chunkstore

import (
	"encoding/binary"
	"slices"
	"sync"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// Chunks are usually read in the order in which they were written, and looking one up costs more than reading it. A header therefore
// precedes each body in a pack, so that a reader can continue from the previous chunk:
//
//	4 bytes: the start of the name     4 bytes: kind << 24 | size     4 bytes: length
//
// A header is only a hint. The index does not refer to it, older packs have none, and the reader verifies the chunk's hash (CHUNKSTORE3).
const (
	headerBytes = 12
	// minHeadedBytes is the shortest body that gets a header. Headers count as garbage, so they must stay well below the share at
	// which a pack is compacted.
	minHeadedBytes = 128
	maxReadAhead   = 64 // chunks
)

// appendHeader appends the header of a chunk's body.
func appendHeader(b []byte, n image.Name, e entry) []byte {
	b = append(b, n[:4]...)
	b = binary.BigEndian.AppendUint32(b, uint32(e.kind)<<24|uint32(e.size))
	return binary.BigEndian.AppendUint32(b, uint32(e.length))
}

// sequentialReader reads the chunks that follow each other in a pack.
type sequentialReader struct {
	packs        *packs
	pack, offset uint64 // the position of the next header; there is no pack 0, so the zero value finds nothing
	ahead        []byte // the bytes at that position that have been read; returned chunks alias them
	hits         int    // chunks found since the last seek; it limits the read-ahead, which scattered chunks would waste
	scratch      []byte // if set, it is reused for ahead, so a chunk is valid only until the next call
}

// scratchBuffer is large enough for the longest read-ahead of pages.
type scratchBuffer [maxReadAhead * (headerBytes + message.PageSize)]byte

var scratchPool = sync.Pool{New: func() any { return new(scratchBuffer) }}

// seekPast positions the reader after a body.
func (r *sequentialReader) seekPast(l location) {
	r.pack = l.pack
	r.offset = l.offset + l.length
	r.ahead = nil
	r.hits = 0
}

// next returns the chunk at the reader's position if it is n, and advances past it. If ok is false, the caller must look the
// chunk up in the index. wanted is how many chunks the caller may ask for, including this one.
func (r *sequentialReader) next(n image.Name, wanted int) (p image.Piece, ok bool) {
	if !r.fill(headerBytes, 0) || [4]byte(r.ahead) != [4]byte(n[:]) { // a header starts with the first 4 bytes of the name
		return p, false
	}
	kindAndSize := binary.BigEndian.Uint32(r.ahead[4:])
	length := uint64(binary.BigEndian.Uint32(r.ahead[8:]))
	if length > image.MaxBody {
		return p, false
	}

	// Read further ahead with each hit. The following chunks are assumed to be as long as this one, but at most a page.
	end := headerBytes + length // of this chunk, in r.ahead
	following := uint64(min(wanted, 2*r.hits+2, maxReadAhead) - 1)
	extra := following * min(end, headerBytes+message.PageSize)
	if !r.fill(end, extra) {
		return p, false
	}

	size := uint64(kindAndSize & (1<<24 - 1))
	body, ok := decompress(r.ahead[headerBytes:end:end], size)
	p = image.Piece{Kind: image.Kind(kindAndSize >> 24), Body: body}
	if !ok || p.Name() != n {
		return p, false
	}

	r.offset += end
	r.ahead = r.ahead[end:]
	r.hits++
	return p, true
}

// fill makes r.ahead at least n bytes long, and reports whether it could. If it has to read, it reads up to extra more bytes.
func (r *sequentialReader) fill(n, extra uint64) bool {
	if uint64(len(r.ahead)) < n {
		r.ahead = r.packs.readUpTo(location{r.pack, r.offset, n + extra}, r.scratch)
	}
	return uint64(len(r.ahead)) >= n
}

// readUpTo returns those bytes of a location that are in the pack's file, or nil if it cannot read them. It uses b if that is
// large enough.
func (p *packs) readUpTo(l location, b []byte) []byte {
	p.mu.RLock()
	defer p.mu.RUnlock()
	x := p.all[l.pack]
	if x == nil {
		return nil
	}
	written := x.size
	if x == p.active {
		written -= uint64(len(p.buf)) // the tail of the active pack is still in the write buffer
	}
	if l.offset >= written {
		return nil
	}

	n := int(min(l.length, written-l.offset))
	b = slices.Grow(b[:0], n)[:n]
	if _, err := x.file.ReadAt(b, int64(l.offset)); err != nil {
		return nil
	}
	return b
}
