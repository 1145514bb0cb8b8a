package documents

import (
	"dmalloc/client/internal/feed"
	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// DocumentClient has the methods for documents and their namespaces. client.Heap embeds it.
type DocumentClient struct {
	store *kv.Store
	feed  *changeFeed
}

// Transport is what the change feed needs for long polls, which go to one replica and bypass the client's retries.
type Transport = feed.Transport

// Config configures the change feed of a DocumentClient.
type Config struct {
	Transport Transport
	Leaders   *rpc.LeaderCache // shared with the client's requests
	Pager     DocumentPager    // may be nil
	Home      message.NodeID   // the user's node
	HomeFirst bool             // poll Home first if it has a replica
	InNode    bool             // the client runs in a node, which reports the client's watchers itself
}

// New returns a DocumentClient that works through store. It is for package client, and sends nothing.
func New(store *kv.Store, cfg Config) DocumentClient {
	return DocumentClient{store, newChangeFeed(store, cfg)}
}

// Derive returns a DocumentClient that works through store and shares the change feed of from. It is for package client.
func Derive(from *DocumentClient, store *kv.Store) DocumentClient {
	return DocumentClient{store, from.feed}
}
