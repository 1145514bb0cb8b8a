package keytree

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"dmalloc/internal/core/company/pagestore"
	"dmalloc/message"
)

const (
	// scanBytes is the size after which a reply to a SCAN ends. The rest of a message is for the list of in-doubt transactions that
	// may follow the rows.
	scanBytes = message.MaxData / 2
	// viewBytes is the usual size of a reply from a View, unless its first row is larger. A reader may ask for up to
	// maxViewBytes, which leaves space for the key and the header of the last row.
	viewBytes    = message.MaxData / 4
	maxViewBytes = message.MaxData - 64<<10
)

// Source gives access to keys and their values.
type Source struct {
	Range func(from, before []byte, f func(key []byte, e Entry) bool) // like [Tree.Range]
	Read  func(at message.Addr, value []byte)

	MaxRows uint64 // ends a reply as its size would; 0 means no limit
	Brief   bool   // Scan omits a reply whose values make it long, without reading them: see message.Brief
}

// read returns a value in the memory of buffer.
func (s Source) read(buffer []byte, e Entry) []byte {
	value := slices.Grow(buffer[:0], int(e.Size()))[:e.Size()]
	if len(value) > 0 {
		s.Read(e.At, value)
	}
	return value
}

// Scan fills in a, the reply to the SCAN m. The item x has the range, [x.Key, x.Last), and in Size the most keys to return. The
// mode in m.Value asks for rows, with or without values, or for a count. stop is where the reply ends, or nil if it covers the
// range.
func Scan(s Source, m *message.Message, x *message.Item, a *message.Message) (stop []byte) {
	mode := message.ScanMode(m.Value)
	if mode > message.ScanCount { // the client sees from the reply that this source does not support the mode
		mode = message.ScanPlain
	}

	var count, omitted uint64
	if mode == message.ScanCount {
		t := tally(s.Range, x)
		count = t.Count
		a.Data = message.AppendTally(nil, t)
		stop = t.Next
	} else {
		count, omitted, stop = s.listRows(a, x, mode, m.Size) // m.Size, unlike x.Size, limits the bytes of all values together
	}
	if omitted > 0 {
		a.Omit(uint64(len(a.Data)) + omitted)
		return stop
	}

	message.Set(a, message.ScanPage{
		Mode:     mode,
		More:     stop != nil,
		Count:    count,
		RowBytes: uint64(len(a.Data)),
		NowMS:    a.ScanPage().NowMS, // keep a time that the caller has set
	})
	return stop
}

// Total fills in a, the reply to a SCAN with message.ScanTotal, which counts all keys of the range. The reply also has lastDrop,
// the index of the last log entry that may have removed one of them ([DropLog.Last]).
func (t *Tree) Total(x *message.Item, lastDrop uint64, a *message.Message) {
	a.Data = binary.LittleEndian.AppendUint64(nil, lastDrop)
	count := t.Count(x.Key, x.Last)
	message.Set(a, message.ScanPage{Mode: message.ScanTotal, Count: count, RowBytes: uint64(len(a.Data))})
}

// listRows fills a reply with at most x.Size rows, whose values take at most budget bytes. It returns their number, and where the reply
// ends if that is before the end of the range. The first value may exceed scanBytes, because it could not be listed otherwise. A
// second row always follows it, so that the client learns the next key.
//
// With s.Brief, omitted is the size of the values that listRows has only measured, because the reply would be long.
func (s Source) listRows(
	a *message.Message,
	x *message.Item,
	mode message.ScanMode,
	budget uint64,
) (count, omitted uint64, stop []byte) {
	var value []byte
	last := bytes.Clone(x.Key) // the key of the last row
	s.Range(x.Key, x.Last, func(key []byte, e Entry) bool {
		replySize := uint64(len(a.Data)) + omitted
		// Neither the size of the reply nor MaxRows ends it before the second row. A MaxRows of 0 therefore never matches.
		replyFull := count > 1 && (replySize > scanBytes || count == s.MaxRows)
		if count == x.Size || replyFull {
			stop = after(last)
			return false
		}

		r := e.Row(key)
		overflowsReply := count > 0 && replySize+r.Size > scanBytes
		switch {
		case mode != message.ScanValues || r.Size == 0: // the row needs no value
		case r.Size > budget || overflowsReply: // the reply ends with this row, without its value
			stop = after(key)
		case s.Brief && replySize+r.Size > message.ShortData:
			omitted += r.Size
			budget -= r.Size
		default:
			value = s.read(value, e)
			budget -= r.Size
			r.Value = value
		}

		a.Data = message.AppendScanRow(a.Data, mode, &r)
		last = append(last[:0], key...)
		count++
		return stop == nil
	})
	return count, omitted, stop
}

// Digest returns the hash of the keys and versions in the range of a CheckKeys item. The check passes if its Data is the same.
func Digest(t *Tree, x *message.Item) []byte { return tally(t.Range, x).Digest }

// tally counts and hashes the first x.Size keys of a range, which keys walks. t.Next is the key after them, if there is one.
func tally(keys func(from, before []byte, f func([]byte, Entry) bool), x *message.Item) (t message.Tally) {
	var row []byte
	sum, limit := sha256.New(), x.Size
	keys(x.Key, x.Last, func(key []byte, e Entry) bool {
		if t.Count == limit {
			t.Next = bytes.Clone(key)
			return false
		}
		row = message.AppendRow(row[:0], key, e.Version)
		sum.Write(row)
		t.Count++
		return true
	})
	t.Digest = sum.Sum(nil)
	return t
}

// View is a range of keys with their values at one instant. It shares their memory, copy-on-write, and may be read while they change.
type View struct {
	from, before []byte
	source       Source
	pages        *pagestore.Snapshot
}

// NewView returns a view of [from, before) in a snapshot of the keys. pages has the values, and begins at the address base.
// maxRows is as in Source.
func NewView(keys *Tree, from, before []byte, pages *pagestore.Snapshot, base message.Addr, maxRows int) *View {
	read := func(at message.Addr, value []byte) { pages.ReadAt(uint64(at-base), value) }
	return &View{
		from:   bytes.Clone(from),
		before: bytes.Clone(before),
		source: Source{Range: keys.Range, Read: read, MaxRows: uint64(maxRows)},
		pages:  pages,
	}
}

// Rows encodes the next rows, starting at a key, as for message.ScanValues. more reports that others follow. size is how many bytes
// the reader would like, or 0.
func (v *View) Rows(from []byte, size uint64) (rows []byte, more bool) {
	size = min(max(size, viewBytes), maxViewBytes)
	if bytes.Compare(from, v.from) < 0 {
		from = v.from
	}

	var value []byte
	var count uint64
	v.source.Range(from, v.before, func(key []byte, e Entry) bool {
		full := uint64(len(rows))+e.Size() > size || count == v.source.MaxRows
		more = count > 0 && full // the first row is always returned, so a MaxRows of 0 never ends the reply
		if more {
			return false
		}

		r := e.Row(key)
		value = v.source.read(value, e)
		r.Value = value
		rows = message.AppendScanRow(rows, message.ScanValues, &r)
		count++
		return true
	})
	return rows, more
}

// End releases the view's memory. No call of Rows may run at the same time or later.
func (v *View) End() { v.pages.End() }
