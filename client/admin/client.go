package admin

import (
	"context"
	"time"

	"dmalloc/client/control"
	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// AdminClient inspects and administers a cluster. client.Heap embeds it, so programs call its methods on a Heap. It has no
// state of its own and is safe for concurrent use.
type AdminClient struct{ backend Backend }

// New returns an AdminClient that sends its requests through b.
func New(b Backend) AdminClient { return AdminClient{b} }

// Backend is what an AdminClient needs from the core of the client.
type Backend interface {
	idempotency.Caller

	// Launcher returns the queries that the launcher answers.
	Launcher() Launcher
	// Leaders returns the cache that routes requests to leaders.
	Leaders() *rpc.LeaderCache
	// LastHeard returns the time of a node's last sign of life.
	LastHeard(n message.NodeID) time.Time
	// Notify shows the user a line about a call that is in progress.
	Notify(text string)

	// ConnectedNode returns the node that the user connected to, whether or not it is up, or message.NoNode.
	ConnectedNode() message.NodeID
	// FirstNode is ConnectedNode, but node 0 instead of message.NoNode.
	FirstNode() message.NodeID
	// InNode reports whether this client runs inside the process of ConnectedNode.
	InNode() bool
	// ChooseHome makes Home return the first node that is alive, counting from ConnectedNode.
	ChooseHome(alive func(message.NodeID) bool)

	// ReportRuns has the home node report the small blocks that it has allocated locally, so that listings include them.
	ReportRuns(ctx context.Context)
	// KnownLiars returns the replicas of signed registers against which there is evidence.
	KnownLiars(ctx context.Context) []health.Liar
	// TakeReadCounts returns and resets the numbers of register reads that took one round and two rounds.
	TakeReadCounts() (oneRound, twoRounds uint64)
}

// Launcher holds the read-only queries to the launcher; see the methods of [control.Client] with the same names. Each is nil
// if the cluster has no launcher.
type Launcher struct {
	States    func(ctx context.Context) ([]control.Node, error)
	Faults    func(ctx context.Context) ([]health.Fault, error)
	Chronicle func(ctx context.Context, after uint64, wait time.Duration) ([]message.LauncherEvent, error)
}
