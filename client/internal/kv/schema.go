package kv

import (
	"math"

	"dmalloc/internal/core/table"
	"dmalloc/message"
)

// AnyVersion, ExistingVersion and NoVersion are conditions of TablePut and TableRemove, beside the version that the key is to have.
const (
	AnyVersion      = math.MaxUint64          // whatever is there
	ExistingVersion = message.ExistingVersion // only if the key exists, at any version
	NoVersion       = 0                       // only if the key is not there
)

// Schema is a table as the directory has it, with all that is read from its texts.
type Schema struct {
	message.Table
	Prefix        string
	KeyCodec      table.Key
	types         []*table.Type
	markerVersion uint64 // the version that a change expects of the mark: 0, except in formerNamespace
}

// A company has a table's keys behind its id and one of these bytes.
const (
	spaceMarker = 0 // one key, the mark: while it is there, no other key of the table is changed
	SpaceKeys   = message.TableKeys
	SpaceChunks = 2 // of values by content that are too large for one
	SpaceNotes  = 3 // about documents: see mirror.go
)

// What the mark says by the type of its value.
const (
	markerDropped  = 1 // the table is being removed
	markerReadOnly = 2 // it is a namespace that is only read
)

// droppedError is that a table was removed, and perhaps made again under another id.
func (s *Schema) droppedError() error {
	if s.markerVersion != 0 {
		return message.Errorf(message.Missing, "there is no namespace %s; ns ls lists them, and ns add makes one", message.Quote(s.Name))
	}
	if s.Pager != nil {
		return message.Errorf(message.Missing, "the namespace %s is being removed; ns rm %s ends that, and then another can have its name", s.Name, s.Name)
	}
	return message.Errorf(message.Missing, "the table is being removed; kv drop %s ends that, and then another can have its name", s.Name)
}

// NewestType is the type of values that are put now, and its number.
func (s *Schema) NewestType() (*table.Type, uint64) {
	return s.types[len(s.types)-1], uint64(len(s.types))
}

// StoredKey is a key as companies have it.
func (s *Schema) StoredKey(space byte, key []byte) ([]byte, error) {
	b := append(append([]byte(s.Prefix), space), key...)
	if len(b) > message.MaxKey {
		return nil, message.Errorf(message.InvalidArgument, "the key has %d bytes, and at most %d are possible", len(key), message.MaxKey-len(s.Prefix)-1)
	}
	return b, nil
}

// CompanyOf is the company that has a key. A document's follows from its name, not from the table's id. So it is the same in a namespace that was
// removed and made again, and its versions go on growing (DIRECTORY16).
func (s *Schema) CompanyOf(stored []byte) message.CompanyID {
	if s.Pager != nil {
		stored = append([]byte(s.Name), stored[len(s.Prefix):]...)
	}
	return table.Place(stored, s.Companies)
}

// companyIDs are the companies that may have keys of the table.
func (s *Schema) companyIDs() []message.CompanyID {
	all := make([]message.CompanyID, 0, s.Companies)
	for c := 1; c < s.Companies; c++ {
		all = append(all, message.CompanyID(c))
	}
	return all
}

func (s *Schema) MarkerKey() []byte { return append([]byte(s.Prefix), spaceMarker) }

// DescribeKey is a key, with its table, as people write it.
func (s *Schema) DescribeKey(stored []byte) string {
	key, err := s.KeyCodec.Text(stored[len(s.Prefix)+1:])
	if err != nil {
		return s.Name
	}
	return message.Quote(s.Name + "/" + key)
}

// RefuseNamespace refuses to change a document as if it were any value.
func (s *Schema) RefuseNamespace() error {
	if s.Pager != nil {
		return message.Errorf(message.InvalidArgument, "%s is a namespace, and kv only reads its documents; doc changes them", s.Name)
	}
	return nil
}

// TypeOf is the type that has a number. One that this client does not know yet is in a newer directory.
func (s *Schema) TypeOf(kind uint64) (*table.Type, error) {
	if kind == 0 || kind > uint64(len(s.types)) {
		return nil, message.Errorf(message.Missing, "the table %s has no type %d", s.Name, kind)
	}
	return s.types[kind-1], nil
}
