package image

import (
	"hash/crc32"

	"dmalloc/message"
)

// Stream splits a byte stream into chunks. The writer marks the end of each element, and chunks normally end only there (IMAGE3).
// Whether an element ends a chunk depends on its checksum and not on its position, so an insertion does not shift all later
// chunks. The names of the chunks are grouped into lists in the same way, and those into higher lists, until a single root
// remains.
type Stream struct {
	sink    Sink
	buf     []byte   // the bytes that are not yet in a stored chunk
	element int      // offset in buf of the current element
	lists   [][]Name // by level, the open list: the names that are not yet in a stored list; level 0 names the Bytes chunks
	err     error
}

const (
	maxChunk     = 64 << 10 // bytes
	minChunk     = 512      // bytes; no element ends a shorter chunk
	cutMask      = 1<<7 - 1 // one in 128 elements ends a chunk
	listMask     = 1<<5 - 1 // one in 32 names ends a list
	maxListNames = 1024     // in a list
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// NewStream returns a stream that puts its chunks into sink.
func NewStream(sink Sink) *Stream { return &Stream{sink: sink} }

// Write appends to the current element.
func (s *Stream) Write(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	s.buf = append(s.buf, p...)
	for len(s.buf) >= 2*maxChunk && s.err == nil { // split an oversized element
		s.cut(maxChunk)
	}
	return len(p), s.err
}

// Mark ends the current element. The chunk ends there too if it is full, or if the element's checksum says so.
func (s *Stream) Mark() {
	n := len(s.buf)
	sum := crc32.Checksum(s.buf[s.element:], castagnoli)
	s.element = n

	atBoundary := n >= minChunk && sum&cutMask == 0
	if n >= maxChunk || atBoundary {
		s.cut(n)
	}
}

// cut writes the first n buffered bytes as chunks.
func (s *Stream) cut(n int) {
	for n > 0 && s.err == nil {
		k := min(n, maxChunk)
		s.put(0, Piece{Bytes, s.buf[:k]})
		remaining := copy(s.buf, s.buf[k:])
		s.buf = s.buf[:remaining]
		s.element = max(s.element-k, 0)
		n -= k
	}
}

// put stores a chunk and appends its name to the open list of the given level. The list ends there if it is full, or if the last
// byte of the name says so. It never ends after its first name, so each level has fewer names than the one below.
func (s *Stream) put(level int, p Piece) {
	var name Name
	name, s.err = Put(s.sink, p)
	if s.err != nil {
		return
	}

	if level == len(s.lists) {
		s.lists = append(s.lists, nil)
	}
	s.lists[level] = append(s.lists[level], name)

	n := len(s.lists[level])
	atBoundary := n > 1 && int(name[len(name)-1])&listMask == 0
	if n >= maxListNames || atBoundary {
		s.close(level)
	}
}

// close stores the open list of a level, and adds it to the next level.
func (s *Stream) close(level int) {
	names := s.lists[level]
	s.lists[level] = names[:0]
	s.put(level+1, ListPiece{Names: names}.Piece())
}

// End flushes the stream and returns its root. An empty stream is an empty list.
func (s *Stream) End() (Name, error) {
	s.cut(len(s.buf))
	// Close the open lists from the bottom up, until the top level has a single name, which is the root.
	for level := 0; level < len(s.lists) && s.err == nil; level++ {
		top := level == len(s.lists)-1
		if len(s.lists[level]) == 1 && top {
			return s.lists[level][0], nil
		}
		if len(s.lists[level]) > 0 {
			s.close(level)
		}
	}
	if s.err != nil {
		return Name{}, s.err
	}
	return Put(s.sink, ListPiece{}.Piece())
}

// Read passes the bytes of a stream to f, in order.
func Read(src Source, stream Name, f func([]byte) error) error {
	p, err := getOne(src, stream)
	if err != nil {
		return err
	}
	return read(src, p, f, 0)
}

// read passes the bytes under p to f. depth counts the lists above p.
func read(src Source, p Piece, f func([]byte) error, depth int) error {
	if p.Kind == Bytes {
		return f(p.Body)
	}
	if depth > maxDepth {
		return corrupt("list chunks are nested more than %d levels deep", maxDepth)
	}
	l, err := ParseList(p)
	if err != nil {
		return err
	}
	if len(l.Text) > 0 {
		return corrupt("unexpected record in a chunk stream: %s", message.Quote(string(l.Text)))
	}

	for begin := 0; begin < len(l.Names); begin += width { // fetch the children 32 at a time
		batch := l.Names[begin:min(begin+width, len(l.Names))]
		got, err := src.Get(batch)
		if err != nil {
			return err
		}
		for _, child := range got {
			if err := read(src, child, f, depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}
