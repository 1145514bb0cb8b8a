package kv

import (
	"context"
	"math/rand/v2"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A namespace with the pager readonly is only read (V24). Each of its companies has a mark that every change of a key checks, so once
// MakeNamespace has returned, nobody can change a document, not even a client that has not heard of it yet.

// PagerReadOnly is the kind of such a pager.
const PagerReadOnly = "readonly"

// readOnlyError refuses a change, and says how to make it possible.
func (s *Schema) readOnlyError() error {
	return message.Errorf(message.Forbidden, "the namespace %s is read-only, and nothing was changed; ns add %s cluster makes it one that can be changed", s.Name, s.Name)
}

// CheckWritable refuses to change a namespace that is only read.
func (s *Schema) CheckWritable() error {
	if s.Pager != nil && s.Pager.Kind == PagerReadOnly {
		return s.readOnlyError()
	}
	return nil
}

// SetReadOnly marks a namespace as one that is only read.
func (st *Store) SetReadOnly(ctx context.Context, s *Schema) error {
	return st.updateMarkers(ctx, s, func(k Value) (message.Item, bool) {
		return message.Item{Kind: message.SetKey, Key: s.MarkerKey(), Value: markerReadOnly}, k.Version == 0
	})
}

// ClearReadOnly takes such marks away. It does so before the directory says that the namespace can be changed: whoever is in between is refused,
// and MakeNamespace can be repeated.
func (st *Store) ClearReadOnly(ctx context.Context, name string) error {
	d, err := st.Decided(ctx)
	if err != nil {
		return err
	}
	s, err := st.FindNamespace(d, name)
	if err != nil || s.CheckWritable() == nil {
		return nil // there is none to take away
	}
	return st.updateMarkers(ctx, s, func(k Value) (message.Item, bool) {
		return message.Item{Kind: message.DropKey, Key: s.MarkerKey()}, k.Kind == markerReadOnly && k.Version != 0
	})
}

// updateMarkers changes the mark in all companies of a namespace where change says so.
func (st *Store) updateMarkers(ctx context.Context, s *Schema, change func(marker Value) (message.Item, bool)) error {
	return wait.Each(s.companyIDs(), func(c message.CompanyID) error {
		for {
			marker, err := st.ReadKey(ctx, c, s.MarkerKey())
			if err != nil {
				return err
			}
			if marker.Version != 0 && marker.Kind == markerDropped {
				return s.droppedError()
			}
			x, needed := change(marker)
			if !needed {
				return nil
			}
			_, err = st.ChangeKeys(ctx, c, message.Item{Kind: message.CheckKey, Key: x.Key, Value: marker.Version}, x)
			if message.CodeOf(err) != message.Conflict || !wait.Sleep(ctx, rand.N(conflictBackoff)) { // a transaction relies on it
				return err
			}
		}
	})
}
