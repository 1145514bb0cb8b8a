package transport

import (
	"encoding/binary"
	"slices"
	"sync"

	"dmalloc/message"
)

const (
	segmentSize  = 64 << 10 // size of the pooled buffers that short frames share
	minZeroCopy  = 16 << 10 // payloads of at least this size are written without copying
	maxWriteSize = 1 << 20  // about the most that the writer takes from its queue at once
)

var segmentPool = sync.Pool{
	New: func() any {
		b := make([]byte, 0, segmentSize)
		return &b
	},
}

// segment is a contiguous part of the outgoing byte stream.
type segment struct {
	b         []byte
	due       int64   // earliest timestamp for writing it; 0 means immediately
	pooled    *[]byte // the pooled buffer that backs b, if any
	continues bool    // it begins in the middle of a frame
}

// recycle returns the segment's buffer to the pool, if it came from there and nothing has been cut from its front.
func (s *segment) recycle() {
	if s.pooled != nil && cap(s.b) == segmentSize {
		*s.pooled = s.b[:0]
		segmentPool.Put(s.pooled)
	}
}

// frameList holds encoded frames in order. It consists of runs, of which there are two kinds. Short frames are copied into a pooled
// segment, which they share. A long frame has a run to itself: a segment that begins with its header, and then those that continue
// it, which point to the sender's own bytes.
type frameList []segment

// estimateSize returns an upper estimate of the size of m's encoding.
func estimateSize(m *message.Message) int {
	const (
		fixedFields  = 256
		blockSize    = 40
		pathNodeSize = 5
	)
	lists := len(m.Blocks)*blockSize + len(m.Path)*pathNodeSize + len(m.NameChecks)*message.NameCheckSize
	return fixedFields + len(m.Data) + len(m.Text) + lists
}

// addMessage appends a frame whose payload is the encoding of m, and returns its size. estimate is an upper bound for that.
func (l *frameList) addMessage(f *frame, m *message.Message, estimate int, due int64) (int, error) {
	if f.kind == kindReply && len(m.Data) >= minZeroCopy {
		return l.addLongReply(f, m, estimate-len(m.Data), due)
	}

	s := l.segmentFor(estimate, due)
	start := len(s.b)
	b := f.appendHeader(s.b, 0) // the length is set below, once it is known
	b, err := m.Append(b)
	if err != nil {
		if start == 0 { // no run may be empty
			*l = slices.Delete(*l, len(*l)-1, len(*l))
		}
		return 0, err // s.b keeps its old length, so the partial encoding is discarded
	}

	s.b = append(b, f.relays...)
	size := len(s.b) - start
	putLength(s.b[start:], size-lengthSize)
	return size, nil
}

// addLongReply is addMessage for a reply whose Data is not copied. That is safe because the data of a reply is never modified.
func (l *frameList) addLongReply(f *frame, m *message.Message, estimate int, due int64) (int, error) {
	b := f.appendHeader(make([]byte, 0, estimate), 0) // the length is set below, once it is known
	b, at, err := m.AppendAround(b)                   // encodes all of m except for the bytes of m.Data, which belong at b[at]
	if err != nil {
		return 0, err
	}

	b = append(b, f.relays...)
	size := len(b) + len(m.Data)
	putLength(b, size-lengthSize)
	*l = append(*l, segment{b: b[:at], due: due})
	l.continueWith(due, m.Data, b[at:])
	return size, nil
}

// putLength overwrites the length at the start of an encoded frame.
func putLength(b []byte, n int) {
	binary.LittleEndian.PutUint32(b, uint32(n))
}

// addFrame appends a frame whose payload is already encoded, and returns its size.
func (l *frameList) addFrame(f *frame, due int64) int {
	bodySize := f.bodySize()
	size := lengthSize + headerSize + bodySize
	if payloadSize := bodySize - len(f.prefix) - len(f.relays); payloadSize < minZeroCopy {
		s := l.segmentFor(size, due)
		s.b = f.append(s.b)
		return size
	}

	head := make([]byte, 0, lengthSize+headerSize+len(f.prefix))
	head = append(f.appendHeader(head, bodySize), f.prefix...)
	*l = append(*l, segment{b: head, due: due})
	l.continueWith(due, f.payload)
	l.continueWith(due, f.parts...)
	l.continueWith(due, f.relays)
	return size
}

// continueWith adds bytes to the long frame at the end of the list.
func (l *frameList) continueWith(due int64, pieces ...[]byte) {
	for _, b := range pieces {
		if len(b) > 0 {
			*l = append(*l, segment{b: b, due: due, continues: true})
		}
	}
}

// segmentFor returns a segment with space for a frame of the given size. It reuses the last segment if the frame fits and has the
// same due time.
func (l *frameList) segmentFor(size int, due int64) *segment {
	if n := len(*l); n > 0 {
		last := &(*l)[n-1]
		fits := cap(last.b)-len(last.b) >= size
		if last.pooled != nil && last.due == due && fits && size <= minZeroCopy {
			return last
		}
	}

	s := segment{due: due}
	if size > minZeroCopy {
		s.b = make([]byte, 0, size)
	} else {
		s.pooled = segmentPool.Get().(*[]byte)
		s.b = (*s.pooled)[:0]
	}
	*l = append(*l, s)
	return &(*l)[len(*l)-1]
}

// firstRun returns the number of segments in the first run, and their size. The list must not be empty.
func (l frameList) firstRun() (n, size int) {
	for n == 0 || (n < len(l) && l[n].continues) {
		size += len(l[n].b)
		n++
	}
	return n, size
}

// move moves the first n segments to out.
func (l *frameList) move(n int, out []segment) []segment {
	out = append(out, (*l)[:n]...)
	clear((*l)[:n])
	if n == len(*l) {
		*l = (*l)[:0] // keeps the array for the next frames
	} else {
		*l = (*l)[n:]
	}
	return out
}

// moveBytes moves the first size bytes to out, even if they end inside a segment.
func (l *frameList) moveBytes(size int, out []segment) []segment {
	for size > 0 && len((*l)[0].b) <= size {
		size -= len((*l)[0].b)
		out = l.move(1, out)
	}
	if size == 0 {
		return out
	}

	first := &(*l)[0]
	out = append(out, segment{b: first.b[:size]})
	first.b = first.b[size:]
	first.continues = first.pooled == nil // a pooled segment is cut only between two frames
	return out
}

// drop removes the frames for which unwanted is true, and returns their size. It keeps the rest of a frame whose beginning has left.
func (l *frameList) drop(unwanted func(header) bool) (dropped int) {
	kept := (*l)[:0]
	for rest := *l; len(rest) > 0; {
		n, size := rest.firstRun()
		first := &rest[0]
		keep := true
		switch {
		case first.pooled != nil:
			first.b = dropShort(first.b, unwanted)
			dropped += size - len(first.b)
			keep = len(first.b) > 0
		case !first.continues && unwanted(headerOf(first.b)):
			dropped += size
			keep = false
		}

		if keep {
			kept = append(kept, rest[:n]...)
		} else {
			first.recycle()
		}
		rest = rest[n:]
	}
	clear((*l)[len(kept):])
	*l = kept
	return dropped
}

// dropShort removes the unwanted ones of the frames in b, in place.
func dropShort(b []byte, unwanted func(header) bool) []byte {
	kept := b[:0]
	for len(b) > 0 {
		h := headerOf(b)
		if !unwanted(h) {
			kept = append(kept, b[:h.size]...)
		}
		b = b[h.size:]
	}
	return kept
}
