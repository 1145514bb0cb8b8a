package kv

import (
	"context"

	"dmalloc/message"
)

// A namespace with a custom pager has the markers of a read-only one, so every ordinary change fails, whatever its client
// believes about the namespace. A change that the pager has approved expects the marker instead.

// ExpectMarker returns a check that holds until the marker of a namespace changes in company c.
func (st *Store) ExpectMarker(ctx context.Context, s *Schema, c message.CompanyID) (message.Item, error) {
	marker, err := st.ReadKey(ctx, c, s.MarkerKey())
	if marker.Version != 0 && marker.Kind == markerDropped {
		err = s.DroppedError()
	}
	return message.Item{Kind: message.CheckKey, Key: s.MarkerKey(), Value: marker.Version}, err
}

// ChangeGuarded sends a CHANGE of one key. A check that does not hold is not an error: failed is its position, counting from 1.
func (st *Store) ChangeGuarded(
	ctx context.Context,
	s *Schema,
	key []byte,
	items ...message.Item,
) (a *message.Message, failed uint64, err error) {
	if st.MayRepeat(ctx) {
		s = s.withoutHints()
	}
	a, failed, err = st.changeUnblocked(ctx, s.CompanyOf(key), items)
	if failed != 0 {
		return a, failed, nil
	}
	return a, 0, st.ExplainOutOfMemory(s, err, a, key)
}
