package message

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"
)

// ScanMode is the Value of a SCAN, and selects what the reply contains. The reply repeats it: see [ScanReply].
type ScanMode uint64

const (
	ScanPlain  ScanMode = iota // rows without deadlines
	ScanKeys                   // rows
	ScanValues                 // rows with values; the request's Size limits the bytes of all values together
	ScanCount                  // a Tally
	// ScanTotal counts the whole range, whatever the limit. The reply's data is the index of the last entry that may have removed
	// one of its keys, in 8 bytes. If a prepared transaction will change the range, the reply normally lists it as a [Doubt]. If
	// the request's Size is not 0, the reply is Conflict instead.
	ScanTotal
)

// ScanLength returns the field Length of a reply to a SCAN. Its lowest bit is more, which says that the reply ends before the
// range does. The other bits are the mode.
func ScanLength(mode ScanMode, more bool) uint64 {
	if more {
		return uint64(mode)<<1 | 1
	}
	return uint64(mode) << 1
}

// ScanReply is the inverse of ScanLength. A node that predates the modes replies with ScanPlain to every request.
func ScanReply(a *Message) (mode ScanMode, more bool) {
	return ScanMode(a.Length >> 1), a.Length&1 == 1
}

// NewScan returns a SCAN for up to limit keys in [from, before). With ScanValues, budget limits the bytes of all values together.
func NewScan(mode ScanMode, from, before []byte, limit, budget uint64) *Message {
	m := New(SCAN)
	m.Value = uint64(mode)
	m.Size = budget
	// The range travels as a CheckKeys item, which must have a digest to be valid. A SCAN checks nothing, so the digest is zeros.
	keys := Item{Kind: CheckKeys, Key: from, Last: before, Size: limit, Data: make([]byte, sha256.Size)}
	m.Data = AppendItem(nil, &keys)
	return m
}

// Row is a key in the reply to a SCAN.
type Row struct {
	Key      []byte
	Version  uint64
	Kind     uint64        // the type of its value
	Size     uint64        // of its value
	Deadline uint64        // in Unix milliseconds; 0: the key does not expire
	TTL      time.Duration // the time left until Deadline. It is not encoded: the client computes it from the reply's Token
	Value    []byte        // only with ScanValues
}

// Complete reports whether the row has its value. With ScanValues only the last row of a reply can lack it, because it did not
// fit. That row tells the client where to continue, and what budget it needs.
func (r *Row) Complete() bool { return uint64(len(r.Value)) == r.Size }

// AppendRow encodes a key and its version. The digest in a CheckKeys item is the SHA-256 of these encodings, for all its keys.
func AppendRow(b, key []byte, version uint64) []byte {
	b = appendBytes(b, key)
	return binary.AppendUvarint(b, version)
}

// AppendScanRow encodes a row of the reply to a SCAN.
func AppendScanRow(b []byte, mode ScanMode, r *Row) []byte {
	b = AppendRow(b, r.Key, r.Version)
	b = binary.AppendUvarint(b, r.Kind)
	b = binary.AppendUvarint(b, r.Size)
	if mode != ScanPlain {
		b = binary.AppendUvarint(b, r.Deadline)
	}
	if mode == ScanValues {
		b = appendBytes(b, r.Value)
	}
	return b
}

// ParseRows is ParseScanRows for a reply with the mode ScanPlain.
func ParseRows(b []byte) (all []Row, err error) { return ParseScanRows(ScanPlain, b) }

// ParseScanRows decodes the rows of the reply to a SCAN. Their keys and values share the memory of b.
func ParseScanRows(mode ScanMode, b []byte) (all []Row, err error) {
	in := varintReader{rest: b}
	for len(in.rest) > 0 {
		r := Row{
			Key:     in.bytes(),
			Version: in.number(),
			Kind:    in.number(),
			Size:    in.number(),
		}
		if mode != ScanPlain {
			r.Deadline = in.number()
		}
		if mode == ScanValues {
			r.Value = in.bytes()
		}
		partialValue := len(r.Value) > 0 && !r.Complete()
		if in.failed || partialValue {
			return nil, Errorf(Internal, "the list of keys is truncated")
		}
		all = append(all, r)
	}
	return all, nil
}

// Tally is the reply to a SCAN that counts keys.
type Tally struct {
	Count  uint64
	Digest []byte // of the keys that were counted, as a CheckKeys has it
	Next   []byte // the first key that was not counted; empty if the count reached the end of the range
}

// AppendTally encodes a tally.
func AppendTally(b []byte, t Tally) []byte {
	b = binary.AppendUvarint(b, t.Count)
	b = appendBytes(b, t.Digest)
	return appendBytes(b, t.Next)
}

// ParseTally decodes a tally, which shares the memory of b.
func ParseTally(b []byte) (Tally, error) {
	r := varintReader{rest: b}
	t := Tally{Count: r.number(), Digest: r.bytes(), Next: r.bytes()}
	if r.failed || len(r.rest) > 0 || len(t.Digest) != sha256.Size {
		return Tally{}, Errorf(Internal, "the count of keys is malformed")
	}
	return t, nil
}

// varintReader reads varints and length-prefixed byte strings. After a failure it returns zero values.
type varintReader struct {
	rest   []byte
	failed bool
}

func (r *varintReader) number() uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.rest = nil
		r.failed = true
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *varintReader) bytes() []byte {
	n := r.number()
	if n > uint64(len(r.rest)) {
		r.rest = nil
		r.failed = true
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

// KeyAfter returns the smallest valid key that is greater than key, or nil if there is none.
func KeyAfter(key []byte) []byte {
	if len(key) < MaxKey {
		return append(slices.Clip(key), 0)
	}
	return PrefixEnd(key) // no valid key is longer, so none has this one as a prefix
}

// PrefixEnd returns the smallest byte string that is greater than all that begin with prefix, or nil if there is none.
func PrefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff { // increment the last byte that can be incremented, and drop those after it
			return append(prefix[:i:i], prefix[i]+1)
		}
	}
	return nil
}
