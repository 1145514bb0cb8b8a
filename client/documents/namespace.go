package documents

import (
	"context"
	"encoding/json"
	"fmt"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// MakeNamespace creates a namespace, or changes the pager of an existing one. It fails with Taken if an ordinary table has the
// name. While the pager is readonly, the documents cannot be changed. If a change of the pager fails partway, the nodes make
// the namespace behave as it is listed.
func (dc *DocumentClient) MakeNamespace(ctx context.Context, name string, p message.Pager) (message.Table, error) {
	return defineNamespace(ctx, dc.store, name, p)
}

// defineNamespace calls makeNamespace at most once for each idempotency key.
func defineNamespace(ctx context.Context, st *kv.Store, name string, p message.Pager) (message.Table, error) {
	return st.DefineOnce(ctx, func(st *kv.Store) (message.Table, error) {
		return makeNamespace(ctx, st, name, p)
	})
}

// makeNamespace defines the namespace in the directory, and updates its markers. A marker is a key in each company that makes the
// company refuse direct writes. A namespace must have markers if its pager is readonly or custom (slots.HasMarkers), and must
// have none otherwise. The directory and the companies cannot be changed atomically, so there are three steps:
//
//  1. If the new pager has no markers, remove those of the old one (ClearReadOnly).
//  2. Store the new pager in the directory. If that is refused, put the old markers back.
//  3. If the new pager has markers, set them (SetReadOnly). Otherwise remove any that have come back since step 1
//     (FinishSwitch).
func makeNamespace(ctx context.Context, st *kv.Store, name string, p message.Pager) (message.Table, error) {
	if !message.IsName(name) {
		return message.Table{}, message.Errorf(message.InvalidArgument,
			"invalid namespace name %s: use up to %d ASCII letters, digits, - and _, starting with a letter",
			message.Quote(name), message.MaxNameLen)
	}
	if err := checkOptions(p); err != nil {
		return message.Table{}, err
	}
	if p.Kind == "" {
		p.Kind = message.PagerKinds()[0] // the default
	}
	if err := preparePager(ctx, st, name, &p); err != nil {
		return message.Table{}, err
	}

	// Step 1 comes before the change of the directory, so that the request can be repeated after a failure. In a transaction,
	// MakeTable below refuses the request, so the markers must be left alone.
	before := st.Directory()
	if !slots.HasMarkers(&p) && !st.InTx(ctx) {
		if err := changeMarkers(ctx, st, name, ifPagerHasMarkers, st.ClearReadOnly); err != nil {
			return message.Table{}, err
		}
	}

	// Step 2: define the namespace, as a table whose values are documents. old is nil if the namespace is new. It does not come
	// from before, because step 1 may have fetched a newer directory.
	old := st.Directory().Table(name)
	table := message.Table{
		Name:  name,
		Key:   "text",
		Types: []json.RawMessage{json.RawMessage(`"` + message.TypeDocument + `"`)},
		Pager: &p,
	}
	t, err := st.MakeTable(ctx, table, st.Directory().Settings.Packed)
	refused := err != nil && idempotency.IsFinal(err)
	wasMarked := old != nil && slots.HasMarkers(old.Pager)
	if refused && wasMarked && !st.InTx(ctx) { // the namespace keeps its old pager, so put the markers back
		if failed := changeMarkers(ctx, st, name, ifPagerHasMarkers, st.SetReadOnly); failed != nil {
			// The code is that of the failure, because the refusal's would promise that nothing was changed.
			failed = multistep.Interrupted(failed, "the namespace may accept writes until the nodes have restored its pager")
			return t, fmt.Errorf("%s; undoing the change failed too: %w", err.Error(), failed)
		}
	}
	if err != nil {
		return t, err
	}

	// Some pagers need the nodes to learn of the change at once. A leader assigns new revs when it learns that a namespace is
	// live, and should do so before the first edit. The broker has to learn of a custom pager's options, and that it was
	// replaced.
	wasCustom := old != nil && old.Pager.IsCustom()
	nodesMustKnow := p.Kind == message.PagerLive || slots.HasMarkers(&p) || wasCustom
	if nodesMustKnow {
		st.PublishDirectory(ctx)
	}

	// Step 3. If the new pager has markers, set them. Otherwise there should be none, but those of the old pager can have come
	// back since step 1 in two ways:
	//
	//   - The nodes have assumed that this client died after step 1, and have made the markers agree with the old pager.
	//   - A restore or a recovery has rolled a company back. Each of those increases Directory.Generations.
	mayBeMarked := wasMarked || st.Directory().Generations() != before.Generations()
	if slots.HasMarkers(&p) {
		err = changeMarkers(ctx, st, name, ifPagerHasMarkers, st.SetReadOnly)
	} else if mayBeMarked {
		err = changeMarkers(ctx, st, name, ifPagerHasNone, st.FinishSwitch) // makes the markers agree with the current pager
	}
	// An error from step 3 must not say that nothing was changed.
	return t, multistep.Interrupted(err, "the namespace was defined, but not all companies know that yet, so repeat the request")
}

// preparePager checks the options and requirements of a pager. For sim, it also creates the peer namespace.
func preparePager(ctx context.Context, st *kv.Store, name string, p *message.Pager) error {
	// The other kinds need no preparation.
	switch p.Kind {
	case pagerRemote:
		_, _, err := ParseRemote(p.Options)
		return err
	case pagerSim:
		return ensureSimPeer(ctx, st, name, p)
	}
	return nil
}

// The conditions of changeMarkers: whether the namespace's current pager must be one with markers, or one without.
const (
	ifPagerHasMarkers = true
	ifPagerHasNone    = false
)

// changeMarkers reads the current directory, and calls change if the namespace exists and its pager there meets the condition
// marked. Otherwise it does nothing.
//
// The condition concerns the pager that is listed, and not the state that change produces. In step 1 of makeNamespace, that is
// still the old pager. In step 3 it is the new pager, unless another client has changed it again. The condition then keeps this
// call from undoing that client's work.
func changeMarkers(
	ctx context.Context, st *kv.Store, name string, marked bool, change func(context.Context, *kv.Schema) error,
) error {
	d, err := st.Decided(ctx) // the current directory
	if err != nil {
		return err
	}
	s, err := st.FindNamespace(d, name)
	if err != nil || slots.HasMarkers(s.Pager) != marked {
		return nil
	}
	return change(multistep.At(ctx, d), s) // fails if the heap is restored after d
}

// DropNamespace deletes a namespace and all its documents. If it fails partway, the nodes complete the deletion.
func (dc *DocumentClient) DropNamespace(ctx context.Context, name string) error {
	return dc.store.Drop(ctx, name, dc.store.FindNamespace)
}

// Namespaces lists the namespaces in alphabetical order.
func (dc *DocumentClient) Namespaces(ctx context.Context) ([]message.Table, error) {
	d, err := dc.store.Catalog(ctx)
	if err != nil {
		return nil, err
	}
	return d.Namespaces(), nil
}
