package client

import (
	"context"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// caller is a Heap as the feature packages see it. It implements rpc.Caller and idempotency.Caller here, and each feature's own
// interface in that feature's feature_*.go. It is a separate type so that these methods are not part of Heap's API, and a single
// pointer so that converting it to an interface does not allocate.
type caller struct{ h *Heap }

// Do is also the method that internal/kv calls Host.Do.
func (c caller) Do(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	return c.h.do(ctx, company, m)
}

func (c caller) Call(ctx context.Context, n message.NodeID, m *message.Message, wait time.Duration) (*message.Message, error) {
	return c.h.call(ctx, n, m, wait)
}

func (c caller) DoNumbered(ctx context.Context, m *message.Message) (*message.Message, error) {
	return c.h.doNumbered(ctx, directoryCompany, m)
}

// Commit sends a change to the directory. It has nothing to do with transactions.
func (c caller) Commit(ctx context.Context, m *message.Message) error {
	return c.h.changeDirectory(ctx, m)
}

func (c caller) Directory() *message.Directory     { return c.h.directory() }
func (c caller) SetDirectory(d *message.Directory) { c.h.setDirectory(d) }

// Decided returns the current directory, with a linearizable read.
func (c caller) Decided(ctx context.Context) (*message.Directory, error) {
	return c.h.readDirectory(ctx)
}

func (c caller) Refresh(ctx context.Context)                    { c.h.refresh(ctx) }
func (c caller) Home() message.NodeID                           { return c.h.Home() }
func (c caller) Key() *idempotency.Key                          { return c.h.key }
func (c caller) WithoutKey() idempotency.Caller                 { return caller{c.h.unkeyed()} }
func (c caller) WithKey(id message.ClientID) idempotency.Caller { return caller{c.h.Idempotent(id)} }

func (c caller) WithCommitPoint(p *idempotency.CommitPoint) idempotency.Caller {
	const repeatable = false // the ID is random, so no other process sends the same numbers
	h := c.h.derive(idempotency.NewID(), repeatable)
	h.commitPoint = p
	return caller{h}
}

// Several features use the methods below.

func (c caller) Leaders() *rpc.LeaderCache                      { return c.h.leaders }
func (c caller) Holder() message.NodeID                         { return c.h.holder() }
func (c caller) Repeatable() bool                               { return c.h.seqs.Keyed }
func (c caller) LastHeard(n message.NodeID) time.Time           { return c.h.cfg.Carrier.Heard(n) }
func (c caller) Free(ctx context.Context, a message.Addr) error { return c.h.Free(ctx, a) }

func (c caller) Lookup(ctx context.Context, a message.Addr) (message.Allocation, error) {
	return c.h.lookupStored(ctx, a)
}

func (c caller) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	return c.h.ReadAt(ctx, p, a)
}

// Slack returns how long slow networks and disks may delay a reply from a node, or from any node if n is NoNode.
func (c caller) Slack(n message.NodeID) time.Duration {
	switch carrier := c.h.cfg.Carrier.(type) {
	case *connCarrier:
		// The larger of the network's delay and the delay of writes that the cluster has reported.
		return max(carrier.slack(n), time.Duration(c.h.latency.slack.Load()))
	case interface{ Slack() time.Duration }: // the carrier inside a node, which measures the slack itself
		return carrier.Slack()
	}
	return 0
}

// Moving reports whether a long message is crossing a slow link to or from a node.
func (c caller) Moving(n message.NodeID) bool {
	carrier, ok := c.h.cfg.Carrier.(*connCarrier)
	return ok && carrier.Moving(n)
}
