package tables

import (
	"context"
	"sync"

	"dmalloc/client/internal/kv"
	"dmalloc/message"
)

// TableClient has the methods for tables. client.Heap embeds it.
type TableClient struct {
	store    *kv.Store
	contents sync.Map // by value type, the *Content that references inside values lead to
}

// New returns a TableClient that works through store. It is for package client.
func New(store *kv.Store) TableClient { return TableClient{store: store} }

// MakeTable makes a table, if there is none of its name, and else gives the values of that one a newer type. Name, Key and one of
// Types are needed. Taken means that there is a table of that name whose keys or values are others.
func (tc *TableClient) MakeTable(ctx context.Context, t message.Table) (message.Table, error) {
	return tc.store.MakeTable(ctx, t)
}

// Tables lists the tables in alphabetical order.
func (tc *TableClient) Tables(ctx context.Context) ([]message.Table, error) {
	d, err := tc.store.Catalog(ctx)
	if err != nil {
		return nil, err
	}
	return append([]message.Table{}, d.Tables...), nil
}

// DropTable removes a table with all that is in it. If it fails on its way, the table takes no more changes, and DropTable goes on.
func (tc *TableClient) DropTable(ctx context.Context, name string) error {
	return tc.store.Drop(ctx, name, tc.store.FindTable)
}

// missingKeyError is that a key is not there.
func missingKeyError(name, key string) error {
	return message.Errorf(message.Missing, "%s has no key %s; kv ls %s lists its keys", name, message.Quote(key), name)
}
