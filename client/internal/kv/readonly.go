package kv

import (
	"context"
	"math/rand/v2"
	"sync/atomic"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A namespace with the pager readonly refuses changes. Each of its companies has a marker that every change checks. So once
// MakeNamespace has returned, even a client with a stale directory cannot change a document. A namespace with a custom pager has
// the same markers: see guarded.go.

// PagerReadOnly is the pager of a read-only namespace.
const PagerReadOnly = "readonly"

// readOnlyError refuses a change, and says how to make the namespace writable.
func (s *Schema) readOnlyError() error {
	if s.Pager.IsCustom() {
		return message.Errorf(message.Forbidden, "a transaction cannot change documents of namespace %s, because its custom pager must approve each write and could not roll it back; nothing was changed; make the change outside the transaction", s.Name)
	}
	return message.Errorf(message.Forbidden, "namespace %s is read-only; nothing was changed; run `ns add %s cluster` to make it writable", s.Name, s.Name)
}

// CheckWritable fails if the schema is that of a read-only namespace.
func (s *Schema) CheckWritable() error {
	if s.Pager != nil && s.Pager.Kind == PagerReadOnly {
		return s.readOnlyError()
	}
	return nil
}

// HasMarkers reports whether a namespace with this pager, which may be nil, refuses ordinary changes.
func HasMarkers(p *message.Pager) bool { return p.IsCustom() || p != nil && p.Kind == PagerReadOnly }

// CheckDirectWrite is CheckWritable for a change that would not go through a custom pager.
func (s *Schema) CheckDirectWrite() error {
	if HasMarkers(s.Pager) {
		return s.readOnlyError()
	}
	return nil
}

// SetReadOnly sets the read-only marker of a namespace in all its companies.
func (st *Store) SetReadOnly(ctx context.Context, s *Schema) error {
	return st.updateMarkers(ctx, s, func(k Value) (message.Item, bool) {
		return message.Item{Kind: message.SetKey, Key: s.MarkerKey(), Value: markerReadOnly}, k.Version == 0
	})
}

// ClearReadOnly removes the read-only markers of a namespace.
func (st *Store) ClearReadOnly(ctx context.Context, s *Schema) error {
	return st.updateMarkers(ctx, s, func(k Value) (message.Item, bool) {
		return message.Item{Kind: message.DropKey, Key: s.MarkerKey()}, k.Kind == markerReadOnly && k.Version != 0
	})
}

// updateMarkers calls change with the marker of each company, and applies the returned item by compare-and-swap if it is needed.
// A move copies the marker to its target, so the work is done only when a whole round has found nothing to change.
func (st *Store) updateMarkers(ctx context.Context, s *Schema, change func(marker Value) (message.Item, bool)) error {
	return st.Covering(ctx, s, func(s *Schema) error {
		for {
			var changed atomic.Bool
			if err := st.updateEachMarker(ctx, s, change, &changed); err != nil || !changed.Load() {
				return err
			}
		}
	})
}

func (st *Store) updateEachMarker(ctx context.Context, s *Schema, change func(marker Value) (message.Item, bool), changed *atomic.Bool) error {
	return wait.Each(s.CompanyIDs(), func(c message.CompanyID) error {
		for {
			marker, err := st.ReadKey(ctx, c, s.MarkerKey())
			if err != nil {
				return err
			}
			if marker.Version != 0 && marker.Kind == markerDropped {
				return s.DroppedError()
			}
			x, needed := change(marker)
			if !needed {
				return nil
			}
			changed.Store(true)
			x.Route = s.Coverage()
			_, err = st.ChangeKeys(ctx, c, message.Item{Kind: message.CheckKey, Key: x.Key, Value: marker.Version}, x)
			if message.CodeOf(err) != message.Conflict || !wait.Sleep(ctx, rand.N(conflictBackoff)) { // a conflict means that a transaction depends on the marker
				return err
			}
		}
	})
}
