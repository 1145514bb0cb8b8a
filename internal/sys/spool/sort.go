package spool

import (
	"bufio"
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"io"
	"slices"
)

// A Sorter collects pairs in memory. Whenever it has enough, it sorts them and appends them to its file. Each such sorted sequence
// is called a run. The method Each then merges all runs. In the file, a pair is the lengths of its key and its value as varints,
// followed by the key and the value.

const (
	// runMemory is how much a Sorter collects before it writes a sorted run.
	runMemory = 8 << 20
	// mergeMemory is shared by the read buffers of all runs, of which each gets at least minBuffer.
	mergeMemory = 4 << 20
	minBuffer   = 1 << 10
	maxBuffer   = 64 << 10
	recordSize  = 12 // bytes of a record in memory
)

// record locates a key and the value after it in the Sorter's buffer.
type record struct {
	at         uint32 // the offset of the key
	key, value uint32 // their lengths
}

// Sorter sorts pairs of a key and a value by key. Pairs with equal keys keep their order. The zero value is empty. It must be closed.
type Sorter struct {
	Account *Account // set it before the first Add

	buffer  []byte   // the keys and values that are not in a run yet
	records []record // one for each pair in buffer
	file    File
	ends    []int64 // the offset in file at which each run ends
	memory  int     // replaces runMemory in tests
}

// Add copies a pair. The value is the concatenation of its parts.
func (s *Sorter) Add(key []byte, value ...[]byte) error {
	at := len(s.buffer)
	s.buffer = append(s.buffer, key...)
	for _, part := range value {
		s.buffer = append(s.buffer, part...)
	}
	valueSize := len(s.buffer) - at - len(key)
	s.records = append(s.records, record{at: uint32(at), key: uint32(len(key)), value: uint32(valueSize)})

	if len(s.buffer)+recordSize*len(s.records) < cmp.Or(s.memory, runMemory) {
		return nil
	}
	return s.Flush()
}

// Flush writes the pairs that are still in memory, as a sorted run. After it, [Sorter.Each] needs no more disk space.
func (s *Sorter) Flush() error {
	if len(s.records) == 0 {
		return nil
	}
	slices.SortFunc(s.records, func(a, b record) int {
		if c := bytes.Compare(s.buffer[a.at:a.at+a.key], s.buffer[b.at:b.at+b.key]); c != 0 {
			return c
		}
		return cmp.Compare(a.at, b.at) // equal keys keep the order in which they were added
	})

	s.file.Account = s.Account
	w := bufio.NewWriterSize(&s.file, maxBuffer)
	for _, r := range s.records { // w.Flush reports the first error
		header := binary.AppendUvarint(w.AvailableBuffer(), uint64(r.key))
		header = binary.AppendUvarint(header, uint64(r.value))
		_, _ = w.Write(header)
		_, _ = w.Write(s.buffer[r.at : r.at+r.key+r.value])
	}
	err := w.Flush()
	s.buffer = s.buffer[:0]
	s.records = s.records[:0]
	s.ends = append(s.ends, s.file.Size())
	return err
}

// Each calls f with all pairs in order, until f fails. The slices are valid until f returns. Each can be called again.
func (s *Sorter) Each(f func(key, value []byte) error) error {
	if err := s.Flush(); err != nil {
		return err
	}
	// All pairs are in the file now, so give up the memory that held them.
	s.buffer = nil
	s.records = nil

	// Merge the runs, with a heap that has a cursor for each.
	var runs cursors
	var begin int64
	for i, end := range s.ends {
		bufferSize := min(max(mergeMemory/len(s.ends), minBuffer), maxBuffer)
		c := &cursor{run: i, in: bufio.NewReaderSize(s.file.Section(begin, end-begin), bufferSize)}
		if err := c.advance(); err != nil {
			return err
		}
		runs = append(runs, c)
		begin = end
	}

	heap.Init(&runs)
	var value []byte
	for len(runs) > 0 {
		c := runs[0]
		value = slices.Grow(value[:0], c.valueSize)[:c.valueSize]
		if _, err := io.ReadFull(c.in, value); err != nil {
			return err
		}
		if err := f(c.key, value); err != nil {
			return err
		}
		switch err := c.advance(); err {
		case nil:
			heap.Fix(&runs, 0)
		case io.EOF:
			heap.Pop(&runs)
		default:
			return err
		}
	}
	return nil
}

// Close releases the pairs, and leaves the Sorter empty.
func (s *Sorter) Close() {
	s.file.Close()
	s.buffer = nil
	s.records = nil
	s.ends = nil
}

// cursor is the next pair of a run. Its value is still unread, so that large values take memory only one at a time.
type cursor struct {
	run       int // the index of the run; among equal keys, the earlier run comes first
	in        *bufio.Reader
	key       []byte
	valueSize int
}

// advance reads the next key. It returns io.EOF at the end of the run.
func (c *cursor) advance() error {
	keySize, err := binary.ReadUvarint(c.in)
	if err != nil {
		return err
	}
	valueSize, err := binary.ReadUvarint(c.in)
	if err == nil {
		c.key = slices.Grow(c.key[:0], int(keySize))[:keySize]
		c.valueSize = int(valueSize)
		_, err = io.ReadFull(c.in, c.key)
	}
	if err == io.EOF { // in the middle of a pair
		return io.ErrUnexpectedEOF
	}
	return err
}

// cursors is a heap with the smallest key on top.
type cursors []*cursor

func (h cursors) Len() int      { return len(h) }
func (h cursors) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *cursors) Push(x any)   { *h = append(*h, x.(*cursor)) }

func (h cursors) Less(i, j int) bool {
	return cmp.Or(bytes.Compare(h[i].key, h[j].key), h[i].run-h[j].run) < 0
}

func (h *cursors) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
