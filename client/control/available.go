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

// WhileAvailable is for the shell and the HTTP server. It runs a change of membership, which may take any time to copy data, but stops
// waiting once the directory or a company of the node has been unavailable for the step timeout of ctx, or the node's
// removal has been stuck for that long. node may be NoNode.
func WhileAvailable(ctx context.Context, status func(context.Context) (health.Report, error), node message.NodeID, change func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var blocked error
	var looking sync.WaitGroup
	looking.Go(func() {
		for blocked == nil && wait.Sleep(ctx, availabilityInterval) {
			blocked = staysUnavailable(ctx, status, node)
		}
		cancel()
	})
	defer cancel()
	err := change(ctx)
	cancel()
	looking.Wait()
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
		blocked := health.CheckRemoval(r, node)
		if i := slices.IndexFunc(r.Companies, func(c health.Company) bool {
			return c.State == health.Unavailable && (c.ID == 0 || slices.Contains(c.Owners, node))
		}); i >= 0 && r.Companies[i].Why == health.Held {
			blocked = message.Errorf(message.Unavailable, "stopped waiting, because company %s is held; the change continues with `raft step` or `raft release`", r.Companies[i].ID)
		} else if i >= 0 {
			blocked = message.Errorf(message.Unavailable, "stopped waiting, because company %s has no majority; the change may continue once it has one; "+
				"run `status` for advice, and `nodes` to see the node's state", r.Companies[i].ID)
		}
		if blocked == nil || ctx.Err() != nil {
			return nil
		}
		if step.Err() != nil {
			return blocked
		}
		wait.Sleep(step, availabilityInterval)
	}
}

// A node that has just started may still be reconnecting or electing a leader, so ConfirmCaughtUp checks repeatedly.
const (
	confirmTimeout  = 3 * time.Second
	confirmInterval = 100 * time.Millisecond
)

// ConfirmCaughtUp is for the shell and the HTTP server. The launcher also reports a restarted node as ready if it finds no leader
// to catch up with. ConfirmCaughtUp returns the companies in which such nodes are still behind, and the cluster's verdict.
func ConfirmCaughtUp(ctx context.Context, status func(context.Context) (health.Report, error), restarted func(message.NodeID) bool) (behind []message.CompanyID, verdict string) {
	for begin := time.Now(); ; {
		r, _ := status(ctx) // if ctx ends, the nodes that have not answered count as behind
		behind = r.Behind(restarted)
		if len(behind) == 0 || time.Since(begin) >= confirmTimeout || !wait.Sleep(ctx, confirmInterval) {
			return behind, r.Verdict
		}
	}
}
