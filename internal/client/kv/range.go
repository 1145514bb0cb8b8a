package kv

import (
	"bytes"
	"context"
	"slices"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

// Range is the half-open range [From, Before) of stored keys.
type Range struct{ From, Before []byte }

// Contains reports whether a stored key is in the range.
func (r Range) Contains(key []byte) bool {
	return bytes.Compare(r.From, key) <= 0 && bytes.Compare(key, r.Before) < 0
}

// Empty reports whether no key can be in the range.
func (r Range) Empty() bool { return bytes.Compare(r.From, r.Before) >= 0 }

// StartingAt returns the part of the range that is not less than a stored key.
func (r Range) StartingAt(key []byte) Range {
	if bytes.Compare(key, r.From) > 0 {
		r.From = key
	}
	return r
}

// EndingAt returns the part of the range that is less than a stored key.
func (r Range) EndingAt(key []byte) Range {
	before := slices.MinFunc([][]byte{r.Before, key}, bytes.Compare)
	return Range{From: r.From, Before: before}
}

// SpaceRange returns all keys in one key space of the table.
func (s *Schema) SpaceRange(space byte) Range {
	return Range{From: append([]byte(s.Prefix), space), Before: append([]byte(s.Prefix), space+1)}
}

// PrefixRange returns the rows whose keys begin with a prefix: see [tables.Key.Prefix]. The empty prefix selects all rows.
func (s *Schema) PrefixRange(prefix string) (Range, error) {
	span, err := s.KeyCodec.Prefix(prefix)
	if err != nil {
		return Range{}, err
	}
	return s.SpanRange(span)
}

// SpanRange returns the rows whose encoded keys are in a span. A span lacks the prefix of stored keys, and has no end if its
// Before is nil.
func (s *Schema) SpanRange(span tables.Span) (r Range, err error) {
	r = s.SpaceRange(SpaceKeys)
	r.From, err = s.StoredKey(SpaceKeys, span.From)
	if err == nil && span.Before != nil {
		r.Before, err = s.StoredKey(SpaceKeys, span.Before)
	}
	return r, err
}

// KeyText returns the text of a stored key, as users write it.
func (s *Schema) KeyText(stored []byte) (string, error) {
	return s.KeyCodec.Text(stored[len(s.Prefix)+1:]) // without the table's ID and the key space
}

// check returns the item that holds while the first limit keys of the range have this digest.
func (r Range) check(s *Schema, digest []byte, limit int) message.Item {
	return message.Item{
		Kind:  message.CheckKeys,
		Route: s.Coverage(),
		Key:   r.From,
		Last:  r.Before,
		Size:  uint64(limit),
		Data:  digest,
	}
}

// CheckExists fails with Missing if the table has been dropped. The range of a dropped table is just empty, so without this check a
// client with a stale schema would not notice that the table is gone, or has been created again.
func (st *Store) CheckExists(ctx context.Context, s *Schema) error {
	if scope.Active(ctx) { // a snapshot has its own schemas, and a transaction checks the marker when it commits
		return nil
	}
	marker, err := st.ReadKey(ctx, s.CompanyIDs()[0], s.MarkerKey())
	if err == nil && marker.marksDrop() {
		return s.DroppedError()
	}
	return err
}
