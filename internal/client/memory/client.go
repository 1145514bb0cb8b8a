package memory

import (
	"cmp"
	"sync"
	"sync/atomic"

	"dmalloc/client/admin"
	"dmalloc/client/names"
	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/runs"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// Config has what a Client and those derived from it share.
type Config struct {
	Admin  admin.AdminClient // reports the companies' free space
	Runs   *runs.Client
	Local  Local // nil if this process caches no pages
	Window int   // how many pieces of one large transfer are in flight at once; 0 means 8
}

// Local reads the pages that this process caches under leases, without sending a message.
type Local interface {
	// Read fills p with the bytes at address a of a company. If txn is not zero, they must belong to that transaction's part of an
	// allocation; otherwise to an allocation that begins in that company. If Read returns false, the caller must ask another node,
	// and p may have been modified. Read must be safe for concurrent use, and must not block.
	Read(a message.Addr, txn message.Txn, p []byte) bool
}

// Client allocates and accesses memory with the identity of one rpc.Client. It is safe for concurrent use.
//
// A derived Client begins with no block lists and no knowledge of free space, so that every repetition of a keyed request sends the
// same messages.
type Client struct {
	*rpc.Client
	Names names.NameClient

	cfg      *Config
	parent   *Client          // the long-lived Client that this one was derived from; nil if this is one
	progress *commit.Progress // of large writes; shared with derived Clients
	hasSpans atomic.Bool      // the field spans is not empty; changes under mu

	mu        sync.Mutex         // guards the next three fields
	spans     span.Lists         // the cached block lists of allocations that span companies
	freeSpace packing.Estimates  // use it through estimates
	learned   *message.Directory // the last that freeSpace has learned

	transfers recentTransfers // lets a series of large reads or writes share one bounds check
	lastRows  rememberedRows  // what a listing shows for a company that has become unavailable
}

// New returns the Client for a long-lived rpc.Client.
func New(cl *rpc.Client, cfg Config) *Client {
	cfg.Window = cmp.Or(cfg.Window, 8)
	return &Client{Client: cl, Names: names.New(cl), cfg: &cfg, progress: new(commit.Progress)}
}

// On returns the Client that works through cl, which must belong to the same long-lived client as mc.
func (mc *Client) On(cl *rpc.Client) *Client {
	base := mc.Unkeyed()
	switch cl {
	case mc.Client:
		return mc
	case base.Client:
		return base
	}

	derived := &Client{Client: cl, Names: names.Derive(base.Names, cl), cfg: base.cfg, parent: base, progress: base.progress}
	derived.freeSpace.Repeatable = cl.Repeatable()
	return derived
}

// Unkeyed returns the long-lived Client. Like Subkey and Branch, it overrides the method of rpc.Client.
func (mc *Client) Unkeyed() *Client { return cmp.Or(mc.parent, mc) }

// Subkey returns the Client for the next step of a keyed request.
func (mc *Client) Subkey(label string) *Client { return mc.On(mc.Client.Subkey(label)) }

// Branch returns the Client for one of the concurrent steps of a keyed request.
func (mc *Client) Branch(label string, numbers ...int) *Client {
	return mc.On(mc.Client.Branch(label, numbers...))
}

// Window returns how many requests of one call may be in flight.
func (mc *Client) Window() int { return mc.cfg.Window }
