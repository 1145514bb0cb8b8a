package registers

import (
	"cmp"
	"context"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// Config holds the settings of client.Config that concern registers.
type Config struct {
	Suspected func(message.NodeID) bool // reports whether a failure detector suspects a node; may be nil
	Hedge     time.Duration             // the shortest wait before the spare replicas are asked; 0 means DefaultHedge
}

// RegisterClient reads, writes and administers registers. client.Heap embeds it, so programs call its methods on a Heap. It is
// safe for concurrent use.
type RegisterClient struct {
	rpc    *rpc.Client
	shared *sharedState
}

// New returns a client with a new writer ID.
func New(cl *rpc.Client, cfg Config) RegisterClient {
	cfg.Hedge = cmp.Or(cfg.Hedge, DefaultHedge)
	shared := &sharedState{
		cfg:    cfg,
		writer: rpc.NewID(),
		nodes:  map[message.NodeID]replicaStats{},
		signer: newSigner(),
	}
	return RegisterClient{rpc: cl, shared: shared}
}

// Derive returns a client that uses cl, and shares the writer ID, signing key and replica statistics of rc.
func Derive(rc RegisterClient, cl *rpc.Client) RegisterClient { return RegisterClient{cl, rc.shared} }

// SignAs makes rc write signed registers with the key of other. Call it before either is used.
func SignAs(rc, other RegisterClient) { rc.shared.signer = other.shared.signer }

// KnownLiars is [RegisterClient.Liars] without the refresh of the directory, for a cluster whose registers are signed.
func KnownLiars(ctx context.Context, rc RegisterClient) []health.Liar {
	return rc.collectLiars(ctx, rc.shared.signer.lastUsed.Load())
}

// TakeReadCounts returns and resets the counts of the reads that have not been reported to a node yet. Only the client knows how
// many rounds a read took, so it sends these counts with a later request, for the node's statistics.
func TakeReadCounts(rc RegisterClient) (oneRound, twoRounds uint64) {
	return rc.shared.oneRoundReads.Swap(0), rc.shared.twoRoundReads.Swap(0)
}

// refreshDirectory updates the cached directory and returns it, even with an error.
func (rc RegisterClient) refreshDirectory(ctx context.Context) (*message.Directory, error) {
	if err := scope.Refuse(ctx); err != nil {
		return rc.rpc.Directory(), err
	}
	rc.rpc.Refresh(ctx)
	return rc.rpc.Directory(), ctx.Err()
}
