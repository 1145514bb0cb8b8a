package documents

import "dmalloc/internal/client/kv"

// DocumentClient has the methods for documents and their namespaces. client.Heap embeds it.
type DocumentClient struct {
	store *kv.Store
	feed  *changeFeed
}

// New returns a DocumentClient that works through store. pager may be nil. It is for package client, and sends nothing.
func New(store *kv.Store, pager DocumentPager) DocumentClient {
	return DocumentClient{store, newChangeFeed(store, pager)}
}

// Derive returns a DocumentClient that works through store and shares the change feed of from. It is for package client.
func Derive(from *DocumentClient, store *kv.Store) DocumentClient {
	return DocumentClient{store, from.feed}
}
