package company

import (
	"encoding/binary"
	"io"
	"math/bits"

	"dmalloc/internal/core/company/frame"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// This file has the primitives that encode and decode a company's state. A Raft snapshot stores the encoding in checksummed
// frames. A heap snapshot, the kind that users take, cuts it into chunks, which successive snapshots share if they are equal.

func corrupt(format string, args ...any) error {
	return message.Errorf(message.Corrupt, "invalid Raft snapshot of a company: "+format, args...)
}

// writer encodes a snapshot into frames, or into the chunk stream of a heap snapshot. It keeps the first error.
type writer struct {
	out     io.Writer
	stream  *image.Stream // the same as out, for a heap snapshot; otherwise nil
	scratch []byte
	err     error
	// keys, if it is set, is called in place of writing the rows of the keys. A heap snapshot sets it, to store the keys as a
	// separate tree of chunks (heapsnapshot.go).
	keys func()
}

// writeFrames writes what write encodes, in frames.
func writeFrames(out io.Writer, write func(*writer)) (int64, error) {
	frames := frame.NewWriter(out)
	w := &writer{out: frames}
	write(w)
	if w.err != nil {
		return 0, w.err
	}
	return frames.End()
}

// mark ends an element of the state. A heap snapshot prefers to cut chunks at such boundaries, and a Raft snapshot ignores them.
func (w *writer) mark() {
	if w.stream != nil {
		w.stream.Mark()
	}
}

func (w *writer) bytes(p []byte) {
	if w.err == nil {
		_, w.err = w.out.Write(p)
	}
}

// num writes each value as a varint.
func (w *writer) num(values ...uint64) {
	w.scratch = w.scratch[:0]
	for _, v := range values {
		w.scratch = binary.AppendUvarint(w.scratch, v)
	}
	w.bytes(w.scratch)
}

func (w *writer) text(s string) {
	w.num(uint64(len(s)))
	w.bytes([]byte(s))
}

func (w *writer) txn(t message.Txn) {
	w.bytes(t.Client[:])
	w.num(t.Seq)
}

// reader decodes from frames. It keeps the first error, after which all reads return zero.
type reader struct {
	in  *frame.Reader
	err error
}

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = corrupt(format, args...)
	}
}

// bytes fills p.
func (r *reader) bytes(p []byte) {
	if r.err == nil {
		r.check(r.in.Fill(p))
	}
	if r.err != nil {
		clear(p)
	}
}

func (r *reader) byte() (b byte) {
	if r.err == nil {
		var err error
		b, err = r.in.ReadByte()
		r.check(err)
	}
	return b
}

func (r *reader) check(err error) {
	if err != nil {
		r.fail("%v", err)
	}
}

// num reads a minimally encoded varint that must not exceed limit. name describes the number in errors.
func (r *reader) num(limit uint64, name string) uint64 {
	var v uint64
	for i := 0; ; i++ {
		b := r.byte()
		if r.err != nil {
			return 0
		}
		if i == binary.MaxVarintLen64-1 && b > 1 { // nine bytes hold 63 bits, so the tenth may add only one
			r.fail("%s does not fit in 64 bits", name)
			return 0
		}

		v |= uint64(b&0x7f) << (7 * i)
		if b < 0x80 {
			shortest := (bits.Len64(v) + 6) / 7 // each byte holds 7 bits
			if i > 0 && i+1 != shortest {
				r.fail("%s is not minimally encoded", name)
			}
			break
		}
	}

	if v > limit {
		r.fail("%s is %d, but the limit is %d", name, v, limit)
	}
	if r.err != nil {
		return 0
	}
	return v
}

func (r *reader) text(limit uint64, name string) string {
	p := make([]byte, r.num(limit, name))
	r.bytes(p)
	return string(p)
}

func (r *reader) txn() (t message.Txn) {
	r.bytes(t.Client[:])
	t.Seq = r.num(1<<64-1, "transaction number")
	if t.IsZero() {
		r.fail("empty transaction ID")
	}
	return t
}

// end verifies that the stream ends here, and returns the reader's first error.
func (r *reader) end() error {
	if r.err == nil {
		r.check(r.in.End())
	}
	return r.err
}
