package message

import (
	"encoding/binary"
)

// A BATCH has many independent changes of one kind, and a GATHER many independent reads. The kind is the operation that each
// element stands for, such as MALLOC or GET, and is in the message's Value. The elements are encoded one after another in its
// Data.

// MaxElements is the maximum number of elements in a BATCH or GATHER. The company's other requests wait while one is applied.
const MaxElements = 4096

// Element is one operation of a BATCH or GATHER. Each kind uses only some fields (section 25):
//
//	MALLOC   Size
//	FREE     Address
//	WRITE    Address, Data
//	READ     Address, Size
//	GET      Route, Key
//	CHANGE   Route, Key, Data (the value to store), Type, TTL, Conditional, Version
type Element struct {
	Address Addr
	Size    uint64
	Key     []byte
	Data    []byte

	// Route is the company that had the key's slot when the table was created, or 0 if that is the company that receives the
	// request. See Item.Route.
	Route       uint8
	Type        uint64 // of the value
	TTL         uint64 // in milliseconds; 0 if the key does not expire
	Conditional bool   // the key must have Version
	Version     uint64
}

// ElementOverhead is an upper bound on the bytes that encoding adds to the key and data of an Element, or to the data of a
// Gathered.
const ElementOverhead = 48

// Batchable reports whether a request of op, BATCH or GATHER, can have elements of the given kind.
func Batchable(op Op, kind uint64) bool {
	switch kind {
	case uint64(MALLOC), uint64(FREE), uint64(WRITE), uint64(CHANGE):
		return op == BATCH
	case uint64(READ), uint64(GET):
		return op == GATHER
	}
	return false
}

// appendBytes appends p with its length as a prefix.
func appendBytes(b, p []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(p)))
	return append(b, p...)
}

// AppendElement appends the encoding of an element of the given kind.
func AppendElement(b []byte, kind Op, x *Element) []byte {
	switch kind {
	case MALLOC:
		return binary.AppendUvarint(b, x.Size)
	case FREE:
		return binary.AppendUvarint(b, uint64(x.Address))
	case WRITE:
		b = binary.AppendUvarint(b, uint64(x.Address))
		return appendBytes(b, x.Data)
	case READ:
		b = binary.AppendUvarint(b, uint64(x.Address))
		return binary.AppendUvarint(b, x.Size)
	case GET:
		b = binary.AppendUvarint(b, uint64(x.Route))
		return appendBytes(b, x.Key)
	}

	// The remaining kind is CHANGE.
	b = binary.AppendUvarint(b, uint64(x.Route))
	b = binary.AppendUvarint(b, x.Type)
	b = binary.AppendUvarint(b, x.TTL)
	if x.Conditional {
		b = append(b, 1)
		b = binary.AppendUvarint(b, x.Version)
	} else {
		b = append(b, 0)
	}
	b = appendBytes(b, x.Key)
	return appendBytes(b, x.Data)
}

// ElementReader decodes the elements of a request without allocating.
type ElementReader struct {
	r    reader
	kind Op
}

// Elements returns a reader for the Data of a BATCH or GATHER whose kind is Batchable.
func (m *Message) Elements() ElementReader {
	return ElementReader{r: reader{b: m.Data}, kind: Op(m.Value)}
}

// Next decodes the next element into x, whose key and data then point into the request. It returns false at the end, and after an
// error.
func (e *ElementReader) Next(x *Element) bool {
	r := &e.r
	if len(r.b) == 0 || r.err != nil {
		return false
	}

	switch e.kind {
	case MALLOC:
		x.Size = r.uvarint()
	case FREE:
		x.Address = Addr(r.uvarint())
	case WRITE:
		x.Address = Addr(r.uvarint())
		x.Data = r.lengthPrefixed()
	case READ:
		x.Address = Addr(r.uvarint())
		x.Size = r.uvarint()
	case GET:
		x.Route = uint8(r.uvarintUpTo(MaxCompany, "route"))
		x.Key = r.tableKey()
	default: // CHANGE
		x.Route = uint8(r.uvarintUpTo(MaxCompany, "route"))
		x.Type = r.uvarint()
		x.TTL = r.uvarintUpTo(uint64(MaxTTL.Milliseconds()), "TTL")
		x.Conditional = r.uvarintUpTo(1, "condition") == 1
		x.Version = 0
		if x.Conditional {
			x.Version = r.uvarint()
		}
		x.Key = r.tableKey()
		x.Data = r.lengthPrefixed()
	}
	return r.err == nil
}

// Rest returns the encoding of the elements that have not been read.
func (e *ElementReader) Rest() []byte { return e.r.b }

// Err returns the reason why Next stopped before the end, or nil.
func (e *ElementReader) Err() error { return e.r.err }

// uvarintUpTo reads a varint, and fails if it exceeds limit. name describes it in the error.
func (r *reader) uvarintUpTo(limit uint64, name string) uint64 {
	v := r.uvarint()
	if v > limit {
		r.fail("%s is %d, but the limit is %d", name, v, limit)
	}
	return v
}

// lengthPrefixed reads a length-prefixed byte string, which may be empty.
func (r *reader) lengthPrefixed() []byte { return r.take(int(r.uvarintUpTo(MaxData, "length"))) }

// tableKey reads a user's key in a table: the table's ID, the byte TableKeys, and the rest. It rejects internal keys, so a batch
// cannot change whether a table is dropped or read-only (its marker), or where its slots are (its placement record).
func (r *reader) tableKey() []byte {
	key := r.lengthPrefixed()
	if len(key) <= TableID || len(key) > MaxKey || key[TableID] != TableKeys { // TableID is the length of the ID
		r.fail("invalid table key")
	}
	return key
}

// Gathered is the result of one element of a GATHER.
type Gathered struct {
	Served  bool   // false if the element was skipped
	Version uint64 // of a key; 0 if it does not exist
	Type    uint64
	LeftMS  uint64 // until the key expires; 0 if it does not
	Data    []byte
}

// AppendGathered appends the encoding of a result.
func AppendGathered(b []byte, g *Gathered) []byte {
	if !g.Served {
		return append(b, 0)
	}
	b = append(b, 1)
	b = binary.AppendUvarint(b, g.Version)
	b = binary.AppendUvarint(b, g.Type)
	b = binary.AppendUvarint(b, g.LeftMS)
	return appendBytes(b, g.Data)
}

// NextGathered decodes the first result in b, and returns the rest. The result's data points into b.
func NextGathered(b []byte) (g Gathered, rest []byte, err error) {
	r := reader{b: b}
	g.Served = r.uvarintUpTo(1, "outcome") == 1
	if g.Served {
		g.Version = r.uvarint()
		g.Type = r.uvarint()
		g.LeftMS = r.uvarint()
		g.Data = r.lengthPrefixed()
	}
	return g, r.b, r.err
}
