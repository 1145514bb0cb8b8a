package control

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// availabilityInterval is how often WhileAvailable checks the cluster.
const availabilityInterval = time.Second

// WhileAvailable runs a change of membership, which may take any time to copy data. It stops waiting once the directory, a company
// of the node, or registers that must move have been unavailable for the step timeout of ctx, or the node's removal has been stuck
// for that long. The step timeout (wait.Step) limits one period of waiting, and not the whole call. node may be NoNode. The shell
// and the HTTP server use WhileAvailable.
func WhileAvailable(
	ctx context.Context,
	status func(context.Context) (health.Report, error),
	node message.NodeID,
	change func(context.Context) error,
) error {
	// A monitor runs beside the change, and cancels it after it has set blocked.
	ctx, cancel := context.WithCancel(ctx)
	var blocked error
	var monitor sync.WaitGroup
	monitor.Go(func() {
		for blocked == nil && wait.Sleep(ctx, availabilityInterval) {
			blocked = staysUnavailable(ctx, status, node)
		}
		cancel()
	})
	defer cancel()

	err := change(ctx)
	cancel()
	monitor.Wait()
	if err == nil || blocked == nil {
		return err
	}
	return blocked
}

// staysUnavailable returns an error if the change is blocked throughout one step.
func staysUnavailable(ctx context.Context, status func(context.Context) (health.Report, error), node message.NodeID) error {
	step, cancel := wait.Step(ctx)
	defer cancel()
	for {
		r, _ := status(ctx) // without a report, keep waiting
		blocked := whyBlocked(r, node)
		if blocked == nil || ctx.Err() != nil {
			return nil
		}
		if step.Err() != nil {
			return blocked
		}
		wait.Sleep(step, availabilityInterval)
	}
}

// whyBlocked returns the reason why a change of node's membership cannot proceed according to r, or nil if it can.
func whyBlocked(r health.Report, node message.NodeID) error {
	stuck := health.CheckRemoval(r, node) // not nil if the node is leaving, and cannot without the user's help
	i := slices.IndexFunc(r.Companies, func(c health.Company) bool {
		return c.State == health.Unavailable && (c.ID == 0 || slices.Contains(c.Owners, node))
	})
	// Registers move only with a quorum of each shard. A node that is being added does not wait for them.
	registersStuck := r.Registers.Moving && r.Registers.State == health.Unavailable && node != message.NoNode
	switch {
	case i >= 0:
	case stuck == nil && registersStuck:
		return message.Errorf(message.Unavailable,
			"stopped waiting, because %d register shards have no quorum; the change continues once they have one; "+
				"run `status` for advice, and `nodes` to see the node's state", r.Registers.Unavailable)
	default:
		return stuck
	}

	company := r.Companies[i]
	if company.Why == health.Held { // by the fault `raft hold`
		return message.Errorf(message.Unavailable,
			"stopped waiting, because company %s is held; the change continues with `raft step` or `raft release`", company.ID)
	}
	return message.Errorf(message.Unavailable,
		"stopped waiting, because company %s has no majority; the change may continue once it has one; "+
			"run `status` for advice, and `nodes` to see the node's state", company.ID)
}

// A node that has just started may still be reconnecting or electing a leader, so ConfirmCaughtUp checks repeatedly.
const (
	confirmTimeout  = 3 * time.Second
	confirmInterval = 100 * time.Millisecond
)

// ConfirmCaughtUp returns the companies in which restarted nodes are still behind, and the cluster's verdict. The shell and the
// HTTP server use it, because the launcher also reports a node as ready if the node finds no leader to catch up with.
func ConfirmCaughtUp(
	ctx context.Context,
	status func(context.Context) (health.Report, error),
	restarted func(message.NodeID) bool,
) (behind []message.CompanyID, verdict string) {
	begin := time.Now()
	for {
		r, _ := status(ctx) // if ctx ends, the nodes that have not answered count as behind
		behind = r.Behind(restarted)
		if len(behind) == 0 || time.Since(begin) >= confirmTimeout {
			return behind, r.Verdict
		}
		if !wait.Sleep(ctx, confirmInterval) {
			return behind, r.Verdict
		}
	}
}
