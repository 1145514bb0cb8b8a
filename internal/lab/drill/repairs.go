package drill

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Owners repair a replica that a bug has made differ, just as they repair a flipped bit. The final comparison would then find
// them equal. A drill therefore fails on every repair that it has not caused (DRILL25).

const (
	// A node forgets its cases when it is killed, so they are read throughout the drill.
	repairPollInterval = 250 * time.Millisecond
	repairPollTimeout  = time.Second
)

// RepairReport lists a node's latest cases of damage.
type RepairReport struct {
	Session uint64 // identifies the node's process, as in LossReport
	Repairs []message.Repair
}

// repairID identifies a case of damage in the cluster.
type repairID struct {
	node    message.NodeID
	session uint64
	number  uint64
}

// seenRepair is a case of damage, and the time since the start of the drill at which a node first reported it.
type seenRepair struct {
	message.Repair
	at time.Duration
}

// monitorRepairs polls every node for cases of damage. finish ends the polling, and reports the cases that no fault explains.
func (r *run) monitorRepairs(ctx context.Context) (finish func()) {
	if r.cluster.Repairs == nil {
		return func() {}
	}
	ctx = context.WithoutCancel(ctx) // an interrupted drill is checked too

	earlier := map[repairID]seenRepair{}
	r.pollRepairs(ctx, earlier)
	seen := maps.Clone(earlier)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for sleepUnlessStopped(ctx, stop, repairPollInterval) {
			r.pollRepairs(ctx, seen)
		}
	})

	return func() {
		close(stop)
		wg.Wait()
		r.pollRepairs(ctx, seen)
		inOrder := func(a, b repairID) int {
			return cmp.Or(cmp.Compare(seen[a].at, seen[b].at), cmp.Compare(a.node, b.node), cmp.Compare(a.number, b.number))
		}
		for _, id := range slices.SortedFunc(maps.Keys(seen), inOrder) {
			x := seen[id]
			if _, old := earlier[id]; !old && !r.corrupted(id.node, x.at) {
				r.report(history.Diverged, "node %s found damage in its replica of %s (%s, found by %s), but the drill had injected none",
					id.node, x.Company.Name(), x.What, x.FoundBy)
			}
		}
	}
}

// pollRepairs asks every member once, and adds the new cases to seen. A node that does not answer may report its cases later.
func (r *run) pollRepairs(ctx context.Context, seen map[repairID]seenRepair) {
	ctx, cancel := context.WithTimeout(ctx, repairPollTimeout)
	defer cancel()
	var mu sync.Mutex
	_ = wait.Each(*r.work.nodes.Load(), func(n message.NodeID) error {
		report, err := r.cluster.Repairs(ctx, n)
		mu.Lock()
		defer mu.Unlock()
		for _, x := range report.Repairs {
			id := repairID{n, report.Session, x.Number}
			if _, known := seen[id]; !known {
				seen[id] = seenRepair{x, time.Since(r.begin)}
			}
		}
		return err
	})
}

// corrupted reports whether the drill had damaged a node by the given time.
func (r *run) corrupted(n message.NodeID, by time.Duration) bool {
	return slices.ContainsFunc(r.player.spans(), func(d Done) bool {
		return d.Command.Verb == "corrupt" && d.Command.Nodes[0].Node == n && d.At <= by
	})
}
