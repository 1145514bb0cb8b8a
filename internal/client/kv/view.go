package kv

import (
	"context"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// view is the state that a call sees: the current heap, a transaction or a snapshot.
type view interface {
	get(ctx context.Context, s *Schema, key []byte) (Value, error)
	// put applies a SetKey, a DropKey or an ExtendKey to a key that meets the condition ifVersion.
	put(ctx context.Context, s *Schema, x message.Item, ifVersion uint64) (version uint64, err error)
}

// viewOf returns the view that ctx selects. A call must not ignore a transaction or a snapshot in its context (see package
// scope).
func (st *Store) viewOf(ctx context.Context) view {
	if tx := st.Tx(ctx); tx != nil {
		return tx
	}
	if p := scope.Snapshot(ctx); p != nil {
		return snapshotView{p}
	}
	return heapView{st}
}

// Get reads a stored key in the view of ctx. A missing key is not an error: see [Value].
func (st *Store) Get(ctx context.Context, s *Schema, key []byte) (Value, error) {
	return st.viewOf(ctx).get(ctx, s, key)
}

// Put sets a stored key in the view of ctx, or deletes it if value is nil, provided that the key meets the condition ifVersion. It
// returns the new version, which is 0 in a transaction. With Conflict it returns the version that it found. kind is the number of
// the value's type.
func (st *Store) Put(ctx context.Context, s *Schema, key, value []byte, kind, ifVersion uint64) (uint64, error) {
	x := message.Item{Kind: message.SetKey, Key: key, Value: kind, Data: value}
	if value == nil {
		x = message.Item{Kind: message.DropKey, Key: key}
	}
	return st.viewOf(ctx).put(ctx, s, x, ifVersion)
}

// PutItem is Put for any item that changes one key.
func (st *Store) PutItem(ctx context.Context, s *Schema, x message.Item, ifVersion uint64) (uint64, error) {
	return st.viewOf(ctx).put(ctx, s, x, ifVersion)
}

// heapView is the current state. Each operation on it is linearizable.
type heapView struct{ st *Store }

func (v heapView) get(ctx context.Context, s *Schema, key []byte) (Value, error) {
	k, c, err := v.st.LocateKey(ctx, s.CompanyOf(key), key)
	if err != nil || k.Version != 0 {
		return k, err
	}

	// The key is absent. The marker tells whether that is because the table is being dropped.
	marker, err := v.st.ReadKey(ctx, c, s.MarkerKey())
	if err == nil && marker.marksDrop() {
		err = s.DroppedError()
		if v.st.MayRepeat(ctx) {
			// The first attempt of this keyed request may have succeeded. The wrapper tells withSchemaIdempotent to look for its
			// reply.
			err = droppingError{err}
		}
	}
	return k, err
}

func (v heapView) put(ctx context.Context, s *Schema, x message.Item, ifVersion uint64) (uint64, error) {
	version, _, err := v.st.ChangeKey(ctx, s.CompanyOf(x.Key), s, ifVersion, x)
	return version, err
}

// snapshotView is the state in a snapshot.
type snapshotView struct{ snapshot *past.Heap }

func (v snapshotView) get(_ context.Context, s *Schema, key []byte) (Value, error) {
	c := s.CompanyOf(key)
	data, kind, version, err := v.snapshot.Get(c, key)
	absent := err == nil && version == 0
	// If the snapshot was taken during a move of the key's slot, the key may already be in the move's target.
	if absent && s.Move != nil && s.Move.Has(slots.LayoutOf(&s.Table).Slot(key)) {
		c = s.Move.To
		data, kind, version, err = v.snapshot.Get(c, key)
	}
	if err != nil {
		return Value{}, err
	}

	ttl, err := v.snapshot.TimeLeft(c, key)
	return Value{Data: data, Kind: kind, Version: version, TTL: ttl}, err
}

func (snapshotView) put(context.Context, *Schema, message.Item, uint64) (uint64, error) {
	return 0, scope.ErrSnapshot
}
