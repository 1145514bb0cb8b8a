package admin

import (
	"context"
	"time"

	"dmalloc/client/control"
	"dmalloc/client/registers"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/runs"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// AdminClient inspects and administers a cluster. client.Heap embeds it, so programs call its methods on a Heap. It has no
// state of its own and is safe for concurrent use.
type AdminClient struct {
	rpc *rpc.Client
	*sources
}

// sources are those of an AdminClient's reports, besides the nodes.
type sources struct {
	launcher  Launcher
	registers registers.RegisterClient
	runs      *runs.Client
}

// New returns an AdminClient that sends its requests through cl.
func New(cl *rpc.Client, l Launcher, rc registers.RegisterClient, r *runs.Client) AdminClient {
	return AdminClient{cl, &sources{launcher: l, registers: rc, runs: r}}
}

// Derive returns an AdminClient like ac that sends its requests through cl.
func Derive(ac AdminClient, cl *rpc.Client) AdminClient { return AdminClient{cl, ac.sources} }

// Launcher holds the read-only queries to the launcher; see the methods of [control.Client] with the same names. Each is nil
// if the cluster has no launcher.
type Launcher struct {
	States    func(ctx context.Context) ([]control.Node, error)
	Faults    func(ctx context.Context) ([]health.Fault, error)
	Chronicle func(ctx context.Context, after uint64, wait time.Duration) ([]message.LauncherEvent, error)
}

// Advice returns advice about the known problems of some nodes, or "" if none is known. It ignores errors of the launcher.
func (l Launcher) Advice(ctx context.Context, nodes []message.NodeID) string {
	var faults []health.Fault
	if l.Faults != nil {
		faults, _ = l.Faults(ctx)
	}
	states := map[message.NodeID]string{}
	if l.States != nil {
		processes, _ := l.States(ctx)
		for _, p := range processes {
			states[p.ID] = p.State
		}
	}
	return health.Advice(nodes, states, faults)
}
