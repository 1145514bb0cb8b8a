package tables

import (
	"context"

	"dmalloc/internal/client/keywatch"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/sys/syncmap"
	"dmalloc/message"
)

// TableClient has the methods for tables. client.Heap embeds it.
type TableClient struct {
	store    *kv.Store
	watches  *keywatch.Hub
	contents syncmap.Map // by value type, the *Content that references inside decoded values are bound to
}

// New returns a TableClient that works through store. It is for package client.
func New(store *kv.Store, watches *keywatch.Hub) TableClient {
	return TableClient{store: store, watches: watches}
}

// MakeTable creates a table, or adds a newer value type to an existing one. t needs Name, Key and one element of Types. It fails
// with Taken if a table of that name has other keys or incompatible values.
func (tc *TableClient) MakeTable(ctx context.Context, t message.Table) (message.Table, error) {
	// A packed cluster fills its companies one after another, so there a new table starts in only the companies that are in use.
	return tc.store.MakeTable(ctx, t, tc.store.Directory().Settings.Packed)
}

// Tables lists the tables in alphabetical order.
func (tc *TableClient) Tables(ctx context.Context) ([]message.Table, error) {
	d, err := tc.store.Catalog(ctx)
	if err != nil {
		return nil, err
	}
	return append([]message.Table{}, d.Tables...), nil
}

// DropTable deletes a table and all its keys. If it fails partway, the nodes complete the deletion.
func (tc *TableClient) DropTable(ctx context.Context, name string) error {
	return tc.store.Drop(ctx, name, tc.store.FindTable)
}

// missingKeyError reports that a table has no such key.
func missingKeyError(name, key string) error {
	return message.Errorf(message.Missing,
		"table %s has no key %s; run `kv ls %s` to list its keys", name, message.Quote(key), name)
}

// Derive returns a TableClient that works through store, and shares the watches of from.
func Derive(from *TableClient, store *kv.Store) TableClient { return New(store, from.watches) }
