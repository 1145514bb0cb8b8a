package kv

import (
	"context"

	"dmalloc/message"
)

// Each write to a namespace with a custom pager needs that pager's approval. To enforce this, the namespace has the same markers
// as a read-only one. An ordinary change requires that there is no marker, so it fails even if its client has a stale schema. A
// change that the pager has approved is guarded instead: it requires that the marker still has the version that ExpectMarker has
// read.

// ExpectMarker returns a check that holds until the marker of a namespace changes in company c. It fails if the namespace is
// being removed.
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
		// Every attempt under an idempotency key must start at the same company, so ignore the slot map, which can change.
		s = s.withoutHints()
	}
	a, failed, err = st.changeUnblocked(ctx, s.CompanyOf(key), items)
	if failed != 0 {
		return a, failed, nil
	}
	return a, 0, st.ExplainOutOfMemory(s, err, a, key)
}
