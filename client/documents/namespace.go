package documents

import (
	"context"
	"encoding/json"
	"fmt"

	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// MakeNamespace makes a namespace, if there is none of its name, and else gives that one another pager. Taken means that a table with
// other values has the name. The documents of a namespace with the pager readonly cannot be changed until it gets another one.
func (dc *DocumentClient) MakeNamespace(ctx context.Context, name string, p message.Pager) (message.Table, error) {
	return defineNamespace(ctx, dc.store, name, p)
}

func defineNamespace(ctx context.Context, st *kv.Store, name string, p message.Pager) (message.Table, error) {
	return st.DefineOnce(ctx, func(st *kv.Store) (message.Table, error) { return makeNamespace(ctx, st, name, p) })
}

func makeNamespace(ctx context.Context, st *kv.Store, name string, p message.Pager) (message.Table, error) {
	if !message.IsName(name) {
		return message.Table{}, message.Errorf(message.InvalidArgument, "%s cannot be the name of a namespace: use up to %d letters a to z, digits, - and _, and begin with a letter", message.Quote(name), message.MaxNameLen)
	}
	if len(p.Options) > 0 {
		if err := text.CheckJSON(p.Options); err != nil {
			return message.Table{}, fmt.Errorf("the options of the pager: %w", err)
		}
	}
	if p.Kind == "" {
		p.Kind = message.PagerKinds()[0]
	}
	switch p.Kind {
	case pagerRemote:
		if _, _, err := ParseRemote(p.Options); err != nil {
			return message.Table{}, err
		}
	case pagerSim:
		if err := ensureSimPeer(ctx, st, name, &p); err != nil {
			return message.Table{}, err
		}
	}
	if p.Kind != kv.PagerReadOnly && !st.InTx(ctx) {
		if err := st.ClearReadOnly(ctx, name); err != nil {
			return message.Table{}, err
		}
	}
	t, err := st.MakeTable(ctx, message.Table{Name: name, Key: "text", Types: []json.RawMessage{json.RawMessage(`"` + message.TypeDocument + `"`)}, Pager: &p})
	if err == nil && p.Kind == message.PagerLive {
		rpc.PublishDirectory(ctx, st) // a leader gives new revs when it hears of it, and that should be before the first edit
	}
	if err != nil || p.Kind != kv.PagerReadOnly {
		return t, err
	}
	s, err := st.FindNamespace(st.Directory(), name)
	if err == nil {
		err = st.SetReadOnly(ctx, s)
	}
	return t, err
}

// DropNamespace removes a namespace with all its documents. If it fails on its way, the namespace takes no more changes, and DropNamespace
// goes on.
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
