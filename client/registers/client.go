package registers

import (
	"context"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// Backend is what registers need from the rest of the client.
type Backend interface {
	idempotency.Caller
	// Start sends m to one node, once, and calls done with the reply. It does not wait.
	Start(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func())
	// Tracer returns the function that receives trace events, or nil.
	Tracer() func(rpc.Event)
	// NodeTimeout returns how long a node may stay silent before an error blames it.
	NodeTimeout(n message.NodeID) time.Duration
	// Remedy returns the advice for an error about these nodes: to end the faults that were injected there, or else fallback.
	Remedy(ctx context.Context, nodes []message.NodeID, fallback string) string
	// Background runs f with a short timeout, and does not wait for it unless too many such tasks are running.
	Background(f func(context.Context))
}

// Transport is the part of client.Carrier that unsigned reads and writes use. They bypass [Backend.Start], which allocates for
// each request.
type Transport interface {
	// Ask sends m without waiting, and reports the reply to s. The caller may reuse m when Ask returns.
	Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) (id uint64)
	// Forget cancels a request. A call of its Sink that has already begun may still finish.
	Forget(id uint64)
}

// Config holds the settings of client.Config that concern registers.
type Config struct {
	Transport Transport
	Home      message.NodeID            // the user's node
	HomeFirst bool                      // ask Home before the other replicas
	InNode    bool                      // this process is the node Home
	Suspected func(message.NodeID) bool // reports whether a failure detector suspects a node; may be nil
	Hedge     time.Duration             // the shortest wait before the spare replicas are asked
}

// RegisterClient reads, writes and administers registers. client.Heap embeds it, so programs call its methods on a Heap. It is
// safe for concurrent use.
type RegisterClient struct {
	backend Backend
	shared  *sharedState
}

// New returns a client with a new writer ID. Call [Learn] before its first operation.
func New(b Backend, cfg Config) RegisterClient {
	shared := &sharedState{
		cfg:    cfg,
		writer: idempotency.NewID(),
		nodes:  map[message.NodeID]replicaStats{},
		signer: newSigner(),
	}
	return RegisterClient{backend: b, shared: shared}
}

// Derive returns a client that uses b, and shares the writer ID, signing key and replica statistics of rc.
func Derive(rc RegisterClient, b Backend) RegisterClient { return RegisterClient{b, rc.shared} }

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
		return rc.backend.Directory(), err
	}
	rc.backend.Refresh(ctx)
	return rc.backend.Directory(), ctx.Err()
}
