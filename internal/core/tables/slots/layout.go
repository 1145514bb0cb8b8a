package slots

import (
	"cmp"
	"encoding/hex"
	"hash/crc32"
	"strings"

	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

// A stored key is the table's ID, a key space and a suffix. Space 0 has the marker and the placement record, of which each
// company has its own. The keys of the other spaces belong to slots.
const (
	firstSpace = message.TableKeys // the ordinary keys of a table, or the documents of a namespace
	noteSpace  = 3                 // the sync notes of mirrored documents
	lastSpace  = noteSpace

	suffixAt = message.TableID + 1 // the offset of the suffix in a stored key
)

// The type number of a marker's value says why the table refuses changes.
const (
	MarkerDropped  = 1
	MarkerReadOnly = 2
)

// PagerReadOnly is the pager of a read-only namespace.
const PagerReadOnly = "readonly"

// HasMarkers reports whether a namespace with this pager, which may be nil, must have MarkerReadOnly in each of its companies.
func HasMarkers(p *message.Pager) bool { return p.IsCustom() || (p != nil && p.Kind == PagerReadOnly) }

// Returning is the type number with which the cancellation of a move stores a record. It tells the company to take back the keys
// that come with the record, even if they exceed its capacity and its reserve. Otherwise the cancellation might never end.
const Returning = 1

// MarkerKey returns the stored key of a table's marker. prefix is the table's ID in binary.
func MarkerKey(prefix string) []byte { return append([]byte(prefix), 0) }

// MarkerOf is MarkerKey for a definition.
func MarkerOf(t *message.Table) []byte {
	id, _ := hex.DecodeString(t.ID) // an error is harmless, because no client can have stored anything under an invalid ID
	return MarkerKey(string(id))
}

// RecordKey returns the stored key of a table's placement record.
func RecordKey(prefix string) []byte { return append([]byte(prefix), 0, 1) }

// IsMarker reports whether a stored key is the marker of a table.
func IsMarker(key []byte) bool { return len(key) == suffixAt && key[message.TableID] == 0 }

// IsPagerNote reports whether a stored key is the sync note of a namespace as a whole.
func IsPagerNote(key []byte) bool { return len(key) == suffixAt && key[message.TableID] == noteSpace }

// IsRecord reports whether a stored key is the placement record of a table.
func IsRecord(key []byte) bool {
	return len(key) == suffixAt+1 && key[message.TableID] == 0 && key[suffixAt] == 1
}

// Placed reports whether a stored key belongs to a slot. Other keys exist once in each company, and never move.
func Placed(key []byte) bool {
	return len(key) > suffixAt && key[message.TableID] >= firstSpace && key[message.TableID] <= lastSpace
}

// Layout is the part of a table's definition that maps keys to slots. It never changes.
type Layout struct {
	Companies int    // the number of companies, including the directory, when the table was created
	Namespace string // the name of a namespace, which is hashed in place of its ID (DIRECTORY16); empty for a table
}

// LayoutOf returns the layout of a table.
func LayoutOf(t *message.Table) Layout {
	if t.Pager != nil {
		return Layout{Companies: t.Companies, Namespace: t.Name}
	}
	return Layout{Companies: t.Companies}
}

// table returns the definition of a table that has not moved, for its slot arithmetic.
func (l Layout) table() *message.Table { return &message.Table{Companies: l.Companies} }

// hashed returns the bytes that decide where a key is stored. For a namespace, its name replaces the ID. A note is hashed like
// its document, so that both are stored together.
func (l Layout) hashed(key []byte) []byte {
	if l.Namespace == "" {
		return key
	}
	b := append([]byte(l.Namespace), key[message.TableID:]...)
	if space := &b[len(l.Namespace)]; *space == noteSpace {
		*space = message.TableKeys
	}
	return b
}

// Base returns the company that stores a key until its slot first moves.
func (l Layout) Base(key []byte) message.CompanyID { return tables.Place(l.hashed(key), l.Companies) }

// Slot returns the slot of a stored key. A first hash (tables.Place) selects one of the companies that the table started with, and
// a second one selects one of that company's original slots. The hashes are unrelated, so a company's slots are equally large.
func (l Layout) Slot(key []byte) int {
	b := l.hashed(key)
	perCompany := l.table().SlotsPerCompany()
	// CRCs of similar keys differ in a regular way, which the multiplication hides. The result has 32 bits.
	hash := (uint64(crc32.ChecksumIEEE(b)) * 0x9e3779b97f4a7c15) >> 32

	firstSlot := int(tables.Place(b, l.Companies)-1) * perCompany // companies that store keys are numbered from 1
	offset := int((hash * uint64(perCompany)) >> 32)              // scales the hash to [0, perCompany)
	return firstSlot + offset
}

// Position is a stored key without the table's ID: one byte for the key space, and then the suffix. A move handles keys in the order
// of their positions, which is by suffix first, so that a document and its note are neighbours. The empty position precedes all keys.
type Position string

// End follows the positions of all keys. No key space has the number 0xff.
const End Position = "\xff"

// PositionOf returns the position of a stored key that is [Placed].
func PositionOf[K string | []byte](key K) Position { return Position(key[message.TableID:]) }

// Compare orders positions.
func (p Position) Compare(q Position) int {
	switch {
	case p == q:
		return 0
	case p == "" || q == End:
		return -1
	case q == "" || p == End:
		return 1
	}
	bySuffix := strings.Compare(string(p[1:]), string(q[1:]))
	bySpace := cmp.Compare(p[0], q[0])
	return cmp.Or(bySuffix, bySpace)
}

// Adjoins reports whether two keys have the same suffix, like a document and its note.
func (p Position) Adjoins(q Position) bool { return p[1:] == q[1:] }

// valid reports whether p can be stored in a record.
func (p Position) valid() bool {
	if p == "" {
		return true
	}
	return len(p) <= message.MaxKey-message.TableID && p[0] >= firstSpace && p[0] <= lastSpace
}

// bound returns the smallest stored key of a space whose position is not before p.
func (p Position) bound(prefix string, space byte) []byte {
	key := append([]byte(prefix), space)
	switch {
	case p == "":
		return key
	case p == End:
		return append([]byte(prefix), space+1)
	case space < p[0]: // in an earlier space, the key with p's suffix is still before p
		return message.KeyAfter(append(key, p[1:]...))
	}
	return append(key, p[1:]...)
}

// appendRanges appends the MoveKeys items that cover the positions [from, before) of a table, one for each key space. They make a
// company remove those keys in the range that the new record in the same request gives to other companies.
func appendRanges(b []byte, prefix string, from, before Position) []byte {
	for space := byte(firstSpace); space <= lastSpace; space++ {
		item := message.Item{Kind: message.MoveKeys, Key: from.bound(prefix, space), Last: before.bound(prefix, space)}
		b = message.AppendItem(b, &item)
	}
	return b
}
