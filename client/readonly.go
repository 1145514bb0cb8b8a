package client

import (
	"context"
	"math/rand/v2"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A namespace with the pager readonly is only read (V24). Each of its companies has a mark that every change of a key checks, so once
// MakeNamespace has returned, nobody can change a document, not even a client that has not heard of it yet.

// pagerReadonly is the kind of such a pager.
const pagerReadonly = "readonly"

// readonly refuses a change, and says how to make it possible.
func (s *shelf) readonly() error {
	return message.Errorf(message.Forbidden, "the namespace %s is read-only, and nothing was changed; ns add %s cluster makes it one that can be changed", s.Name, s.Name)
}

// writable refuses to change a namespace that is only read.
func (s *shelf) writable() error {
	if s.Pager != nil && s.Pager.Kind == pagerReadonly {
		return s.readonly()
	}
	return nil
}

// seal marks a namespace as one that is only read.
func (h *Heap) seal(ctx context.Context, s *shelf) error {
	return h.remark(ctx, s, func(k keyed) (message.Item, bool) {
		return message.Item{Kind: message.SetKey, Key: s.gone(), Value: markReadonly}, k.version == 0
	})
}

// unseal takes such marks away. It does so before the directory says that the namespace can be changed: whoever is in between is refused,
// and MakeNamespace can be repeated.
func (h *Heap) unseal(ctx context.Context, name string) error {
	d, err := h.decided(ctx)
	if err != nil {
		return err
	}
	s, err := h.namespaced(d, name)
	if err != nil || s.writable() == nil {
		return nil // there is none to take away
	}
	return h.remark(ctx, s, func(k keyed) (message.Item, bool) {
		return message.Item{Kind: message.DropKey, Key: s.gone()}, k.kind == markReadonly && k.version != 0
	})
}

// remark changes the mark in all companies of a namespace where change says so.
func (h *Heap) remark(ctx context.Context, s *shelf, change func(is keyed) (message.Item, bool)) error {
	return wait.Each(s.all(), func(c message.CompanyID) error {
		for {
			is, err := h.getKey(ctx, c, s.gone())
			if err != nil {
				return err
			}
			if is.version != 0 && is.kind == markGone {
				return s.removed()
			}
			x, needed := change(is)
			if !needed {
				return nil
			}
			_, err = h.changeKeys(ctx, c, message.Item{Kind: message.CheckKey, Key: x.Key, Value: is.version}, x)
			if message.CodeOf(err) != message.Conflict || !wait.Sleep(ctx, rand.N(txLastPause/10)) { // a transaction relies on it
				return err
			}
		}
	})
}
