package drill

import (
	"cmp"
	"context"
	"fmt"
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
//
// The final comparison reads all data of every owner. If an injected flip is still there, either the owner finds it then, or the
// comparison fails. This file therefore only checks that all detected damage is repaired (DRILL26).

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

// monitorRepairs polls every node for cases of damage. finish ends the polling, and reports the cases that no fault explains,
// and those that are not repaired.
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
		r.awaitRepairs(ctx)
		close(stop)
		wg.Wait()
		r.pollRepairs(ctx, seen)
		inOrder := func(a, b repairID) int {
			return cmp.Or(cmp.Compare(seen[a].at, seen[b].at), cmp.Compare(a.node, b.node), cmp.Compare(a.number, b.number))
		}
		explained := map[message.NodeID]int{}
		for _, id := range slices.SortedFunc(maps.Keys(seen), inOrder) {
			if _, old := earlier[id]; old {
				continue
			}
			x := seen[id]
			if flips, files := r.injectedInto(id.node, x.at); files || explained[id.node] < flips {
				explained[id.node]++
				continue
			}
			r.report(history.Diverged, "node %s found damage in its replica of %s (%s, found by %s) that the drill had not injected",
				id.node, x.Company.Name(), x.What, x.FoundBy)
		}
	}
}

// awaitRepairs waits until no member has a case that is not complete, and reports one that remains.
func (r *run) awaitRepairs(ctx context.Context) {
	err := retryFor(ctx, r.cfg.HealTimeout, func() error {
		current := map[repairID]seenRepair{}
		r.pollRepairs(ctx, current)
		for id, x := range current {
			if !x.Stage.Complete() {
				return fmt.Errorf("node %s has not repaired its replica of %s (%s; stage: %s)", id.node, x.Company.Name(), x.What, x.Stage)
			}
		}
		return nil
	})
	if err != nil {
		r.report(history.Stuck, "%v after the final comparison, %v", r.cfg.HealTimeout, err)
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

// injectedInto returns how many bits the drill had flipped in a node's memory by the given time, and whether it had corrupted the
// node's files.
func (r *run) injectedInto(n message.NodeID, by time.Duration) (flips int, files bool) {
	for _, d := range r.player.spans() {
		switch c := d.Command; {
		case c.Verb != "corrupt" || c.Nodes[0].Node != n || d.At > by:
		case c.Memory:
			flips++
		default:
			files = true
		}
	}
	return flips, files
}
