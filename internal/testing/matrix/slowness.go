package matrix

import (
	"context"
	"fmt"
	"time"

	elections "dmalloc/election"
	"dmalloc/internal/lab/history"
)

// adaptation is how long a cluster may take to adapt its timeouts to a slower or faster world.
const adaptation = 10 * time.Second

// slowDisks makes the syncs of some nodes take up to a second.
func slowDisks(r *run) {
	ids := r.victims()
	longest := oneOf[time.Duration](r.dice, 200, 450, 1000) * time.Millisecond
	ids = ids[:oneOf(r.dice, 1, len(ids), len(ids))]
	r.fault("the syncs of nodes %v take up to %v", ids, longest)
	for _, id := range ids {
		r.world.slowDisks.Store(id, longest) // world.awaitDisk delays each sync accordingly
	}
	r.endureSlowness(r.world.slowDisks.Clear)
}

// slowNetwork puts the nodes up to 600 ms apart.
func slowNetwork(r *run) {
	roundTrip := oneOf[time.Duration](r.dice, 150, 350, 600) * time.Millisecond
	r.fault("a round trip between nodes takes %v", roundTrip)
	r.calm() // ends the background faults, including any delays of links
	for a := range r.Nodes {
		for b := range r.Nodes {
			// r.view(a) has the faults that node a injects into itself, from the next call of inject on.
			link := r.view(a).Links[b]
			link.Delay = roundTrip / 2
			r.view(a).Links[b] = link
		}
	}
	r.inject()
	r.endureSlowness(r.calm)
}

// endureSlowness gives a slow cluster time to adapt its timeouts, and checks that it then accepts writes and keeps its leaders.
// Next it cuts off a node, whose leases are now longer than usual, and calls end to stop the slowness. Finally, all nodes must
// return to the configured election timeout.
func (r *run) endureSlowness(end func()) {
	time.Sleep(adaptation)
	before := r.truth.sample().last() // the true state now, with the term of each leader
	for limit := time.Now().Add(5 * time.Second); time.Now().Before(limit); time.Sleep(election) {
		ctx, cancel := context.WithTimeout(r.ctx, patience/2)
		a, err := r.admin.Malloc(ctx, 64<<10)
		if err == nil {
			err = r.admin.Free(ctx, a.Address)
		}
		cancel()
		if err != nil {
			r.fail(history.Stuck, "a write failed in a cluster that is only slow: %v", err)
		}
	}
	r.expectNoTimeouts(before)

	ids := r.victims()
	heal := r.separate(ids[:1], ids[1:])
	time.Sleep(r.between(0, 4*time.Second))
	end()
	time.Sleep(detection) // the time that the cluster may take to notice a change
	heal()
	r.await("wait for the configured election timeout", func(context.Context) error {
		for id, n := range r.Nodes {
			if ms := n.Status().ElectionMS; ms != 0 { // it is set only while the timeout is raised
				return fmt.Errorf("node %s has one of %d ms", id, ms)
			}
		}
		return nil
	})
}

// expectNoTimeouts fails if any election since a moment was caused by a follower's timeout. A transfer of leadership is allowed.
func (r *run) expectNoTimeouts(since *moment) {
	r.await("read the elections", func(ctx context.Context) error {
		report, err := r.admin.ExplainElections(ctx)
		for _, t := range report.Terms {
			if t.Term > since.leader(t.Company).Term && t.Cause == elections.Timeout {
				r.fail(history.Defect, "company %s was only slow, but in term %d %s", t.Company, t.Term, t.Text)
			}
		}
		return err
	})
}
