package kv

import (
	"math"

	"dmalloc/internal/core/tables"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// Conditions of a change. Any other number is the version that the key must have.
const (
	AnyVersion      = math.MaxUint64          // no condition
	ExistingVersion = message.ExistingVersion // the key must exist, at any version
	NoVersion       = 0                       // the key must not exist
)

// Schema is a table's definition in the directory, with its key and value types parsed. It is immutable.
type Schema struct {
	message.Table
	// Prefix is the table's ID in binary. Every stored key begins with it.
	Prefix        string
	KeyCodec      tables.Key     // converts keys between text, columns and bytes
	types         []*tables.Type // the value types that the table has had, oldest first; type number n is types[n-1]
	markerVersion uint64         // the version that a change expects of the marker: 0 (absent), except in a placeholder schema
}

// Key spaces. A stored key is the table's ID, one of these bytes, and the encoded key.
const (
	spaceMarker = 0 // the marker, which stops all changes of the table while it exists, and the placement record
	SpaceKeys   = message.TableKeys
	SpaceChunks = 2 // chunks of large content-addressed values
	SpaceNotes  = 3 // sync notes of mirrored documents
)

// The type number of the marker's value says why changes are refused.
const (
	markerDropped  = slots.MarkerDropped  // the table is being dropped
	markerReadOnly = slots.MarkerReadOnly // the namespace is read-only
)

// marksDrop reports whether k, the state of a table's marker, says that the table is being dropped.
func (k Value) marksDrop() bool { return k.Version != 0 && k.Kind != markerReadOnly }

// DroppedError reports that the table has been dropped. A marker outlives the drop, so the name may belong to a new table by now,
// or by the time the user reads the error. The error must therefore never advise dropping that name. An interrupted drop needs no
// such advice: creating the table again finishes it (see MakeTable).
func (s *Schema) DroppedError() error {
	if s.markerVersion != 0 { // s is the placeholder for a namespace that has been removed (see droppedNamespace)
		return message.Errorf(message.Missing, "namespace %s does not exist; run `ns ls` to list the namespaces, or `ns add` to create one", message.Quote(s.Name))
	}
	if s.Pager != nil {
		return message.Errorf(message.Missing,
			"namespace %s was removed, or is being removed; run `ns ls` to see whether it has been created again", s.Name)
	}
	return message.Errorf(message.Missing,
		"table %s was dropped, or is being dropped; run `kv tables` to see whether it has been created again", s.Name)
}

// NewestType returns the type of newly written values, and its number.
func (s *Schema) NewestType() (*tables.Type, uint64) {
	return s.types[len(s.types)-1], uint64(len(s.types))
}

// StoredKey prefixes an encoded key with the table's ID and a key space.
func (s *Schema) StoredKey(space byte, key []byte) ([]byte, error) {
	b := make([]byte, 0, len(s.Prefix)+1+len(key))
	b = append(b, s.Prefix...)
	b = append(b, space)
	b = append(b, key...)
	if len(b) > message.MaxKey {
		return nil, message.Errorf(message.InvalidArgument, "the key is %d bytes long, but the limit is %d", len(key), message.MaxKey-len(s.Prefix)-1)
	}
	return b, nil
}

// StoredBound returns the least stored key that begins with a key or a partial key.
func (s *Schema) StoredBound(key string) ([]byte, error) {
	b, err := s.KeyCodec.From(key)
	if err != nil {
		return nil, err
	}
	return s.StoredKey(SpaceKeys, b)
}

// CompanyOf returns the company to ask first for a key. It stores the key unless the key has moved since the schema was read.
func (s *Schema) CompanyOf(stored []byte) message.CompanyID {
	if s.Slots == nil { // no move has ended yet, so each key is still in its base company
		return slots.LayoutOf(&s.Table).Base(stored)
	}
	slot := slots.LayoutOf(&s.Table).Slot(stored)
	return s.SlotOwner(slot)
}

// CompanyIDs returns the companies that may have keys of the table. See [Store.Covering].
func (s *Schema) CompanyIDs() []message.CompanyID {
	all := make([]message.CompanyID, 0, s.Reach())
	for c := 1; c < s.Reach(); c++ { // the reach also counts company 0, the directory, which has no keys
		all = append(all, message.CompanyID(c))
	}
	return all
}

// MarkerKey returns the stored key of the table's marker, which is the same in every company.
func (s *Schema) MarkerKey() []byte {
	b := make([]byte, 0, len(s.Prefix)+1)
	b = append(b, s.Prefix...)
	return append(b, spaceMarker)
}

// DescribeKey formats a stored key as TABLE/KEY for an error message.
func (s *Schema) DescribeKey(stored []byte) string {
	key, err := s.KeyCodec.Text(stored[len(s.Prefix)+1:]) // without the table's ID and the key space
	if err != nil {
		return s.Name
	}
	return message.Quote(s.Name + "/" + key)
}

// RefuseNamespace fails for a namespace, whose documents must not be changed through the methods for tables.
func (s *Schema) RefuseNamespace() error {
	if s.Pager != nil {
		return message.Errorf(message.InvalidArgument, "%s is a namespace, which `kv` can only read; use `doc` to change its documents", s.Name)
	}
	return nil
}

// TypeOf returns the value type with a number. Missing means that the schema is stale: a newer directory has the type.
func (s *Schema) TypeOf(kind uint64) (*tables.Type, error) {
	if kind == 0 || kind > uint64(len(s.types)) {
		return nil, message.Errorf(message.Missing, "table %s has no type version %d", s.Name, kind)
	}
	return s.types[kind-1], nil
}

// MarkerCheck returns the item that makes a change fail if the table was dropped or is read-only.
func (s *Schema) MarkerCheck() message.Item {
	return message.Item{Kind: message.CheckKey, Key: s.MarkerKey(), Value: s.markerVersion}
}
