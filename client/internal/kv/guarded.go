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

// ChangeGuarded sends a CHANGE of one key. failed is the number, from 1, of a check that does not hold, which is not an error.
func (st *Store) ChangeGuarded(ctx context.Context, s *Schema, key []byte, items ...message.Item) (a *message.Message, failed uint64, err error) {
	if st.MayRepeat(ctx) {
		s = s.withoutHints()
	}
	if a, failed, err = st.changeUnblocked(ctx, s.CompanyOf(key), items); failed != 0 {
		return a, failed, nil
	}
	return a, 0, st.ExplainOutOfMemory(s, err, a, key)
}
