package message

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// ScanMode is the Value of a SCAN, and selects what the reply contains. The reply's Token repeats it. A node that predates the
// modes ignores Value and leaves Token 0, so a client can tell how to parse the reply.
type ScanMode uint64

const (
	ScanRows    ScanMode = iota // rows, for ParseRows
	ScanEntries                 // entries without values, for ParseEntries
	ScanValues                  // entries with values; the request's Size limits the bytes of all values together
	ScanCount                   // a Tally, for ParseTally
)

// NewScan returns a SCAN for up to limit keys in [from, before). budget matters only with ScanValues.
func NewScan(mode ScanMode, from, before []byte, limit, budget uint64) *Message {
	m := New(SCAN)
	m.Value, m.Size = uint64(mode), budget
	m.Data = AppendItem(nil, &Item{Kind: CheckKeys, Key: from, Last: before, Size: limit, Data: make([]byte, sha256.Size)})
	return m
}

// Entry is a key in the reply to a SCAN, with its expiry and, if the SCAN asked for it, its value.
type Entry struct {
	Row
	Deadline uint64 // when the key expires, in Unix milliseconds; 0: never
	TTL      uint64 // the milliseconds until Deadline on the clock of the node that replied; 0: no deadline
	Value    []byte
}

// Complete reports whether the entry has its value. With ScanValues only the last entry of a reply can lack it, because it did not
// fit. That entry tells the client where to continue, and what budget it needs.
func (e *Entry) Complete() bool { return uint64(len(e.Value)) == e.Size }

// AppendEntry encodes an entry.
func AppendEntry(b []byte, e *Entry) []byte {
	b = AppendRow(b, e.Key, e.Version)
	for _, v := range [...]uint64{e.Kind, e.Size, e.Deadline, e.TTL, uint64(len(e.Value))} {
		b = binary.AppendUvarint(b, v)
	}
	return append(b, e.Value...)
}

// ParseEntries decodes the reply to a SCAN whose Token is mode. The keys and values share the memory of b.
func ParseEntries(mode ScanMode, b []byte) (all []Entry, err error) {
	if mode == ScanRows {
		rows, err := ParseRows(b)
		for _, r := range rows {
			all = append(all, Entry{Row: r})
		}
		return all, err
	}
	r := varintReader{rest: b}
	for len(r.rest) > 0 {
		e := Entry{Row: Row{Key: r.bytes(), Version: r.number(), Kind: r.number(), Size: r.number()}, Deadline: r.number(), TTL: r.number(), Value: r.bytes()}
		if r.failed || len(e.Value) > 0 && !e.Complete() {
			return nil, Errorf(Internal, "the list of keys is truncated")
		}
		all = append(all, e)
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
	for _, v := range [...][]byte{t.Digest, t.Next} {
		b = append(binary.AppendUvarint(b, uint64(len(v))), v...)
	}
	return b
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
		r.rest, r.failed = nil, true
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *varintReader) bytes() []byte {
	n := r.number()
	if n > uint64(len(r.rest)) {
		r.rest, r.failed = nil, true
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
	return PrefixEnd(key)
}

// PrefixEnd returns the smallest byte string that is greater than all that begin with prefix, or nil if there is none.
func PrefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			return append(prefix[:i:i], prefix[i]+1)
		}
	}
	return nil
}
