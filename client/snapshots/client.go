package snapshots

import (
	"context"

	"dmalloc/client/locks"
	"dmalloc/client/mapped"
	"dmalloc/client/names"
	"dmalloc/client/registers"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// SnapshotClient takes, lists, checks, exports and restores snapshots. client.Heap embeds it, so programs call its methods on a
// Heap. It is safe for concurrent use.
type SnapshotClient struct {
	rpc      *rpc.Client
	contents *Contents
}

// Contents are the clients of what a snapshot has besides the images of the companies. They have no idempotency key.
type Contents struct {
	Tables    *kv.Store
	Names     names.NameClient
	Locks     locks.LockClient
	Mapped    mapped.MapClient
	Registers registers.RegisterClient
}

// New returns a client that sends its requests through cl.
func New(cl *rpc.Client, c Contents) SnapshotClient { return SnapshotClient{cl, &c} }

// Derive returns a client like sc that sends its requests through cl.
func Derive(sc SnapshotClient, cl *rpc.Client) SnapshotClient { return SnapshotClient{cl, sc.contents} }

// heldLocks lists the locks, whose company must be frozen.
func (sc SnapshotClient) heldLocks(ctx context.Context) (held []message.HeldLock, err error) {
	for from := ""; ; {
		page, next, err := sc.contents.Locks.Locks(ctx, from, 0)
		for _, l := range page {
			held = append(held, message.HeldLock{Name: l.Name, Holder: l.Holder, LeftMS: uint64(l.Left.Milliseconds())})
		}
		if err != nil || next == "" {
			return held, err
		}
		from = next
	}
}
