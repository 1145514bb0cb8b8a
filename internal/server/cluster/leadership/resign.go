package leadership

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/election"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	resignTimeout = 3 * time.Second // for transferring all leaderships
	resignPoll    = 10 * time.Millisecond
	peerTimeout   = time.Second // for another node to report its status, or to take over one company
)

// Resign transfers the leadership of every company that this node leads and that has other owners. A node calls it before a
// planned stop. It repeats its attempts until none is left, or resignTimeout has passed.
func (t *Transfers) Resign(ctx context.Context) error {
	ctx, cancel := wait.Within(ctx, resignTimeout)
	defer cancel()
	for {
		// Find the companies that this node still leads, and the nodes of their other voters.
		d := t.host.Directory()
		var led []*owner.Replica
		var ids []message.CompanyID
		var others []message.NodeID
		for _, r := range t.host.Replicas() {
			if owners := t.otherVoters(d.Company(r.ID)); r.Leads() && len(owners) > 0 {
				led = append(led, r)
				ids = append(ids, r.ID)
				for _, o := range owners {
					others = append(others, o.Node)
				}
			}
		}

		if len(led) == 0 {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the leadership of companies %v was not transferred in time", ids)
		}

		slices.Sort(others)
		peers := t.candidates(ctx, d, slices.Compact(others))
		if possible := t.transferAll(ctx, d, led, peers); !possible {
			return fmt.Errorf("the other owners of companies %v are down or stopping", ids)
		}
		if slices.ContainsFunc(led, (*owner.Replica).Leads) {
			wait.Sleep(ctx, resignPoll)
		}
	}
}

// transferAll makes one attempt to transfer each of the companies to its successor among peers. It reports whether any of them has
// a successor, or may soon have one.
func (t *Transfers) transferAll(
	ctx context.Context,
	d *message.Directory,
	led []*owner.Replica,
	peers map[message.NodeID]*candidate,
) (possible bool) {
	var transfers sync.WaitGroup
	for _, r := range led {
		// The result later says that some owner is not ready now, but may be soon.
		to, found, later := successor(t.otherVoters(d.Company(r.ID)), r.Status(), peers)
		possible = possible || found || later
		if !found {
			continue
		}

		peers[to.Node].leads++ // so that the next company prefers another node
		transfers.Go(func() {
			ctx, cancel := wait.Within(ctx, peerTimeout)
			defer cancel()
			_ = r.HandOver(ctx, to, election.Shutdown, t.cfg.SuspendCache) // the next round tries again
		})
	}
	transfers.Wait()
	return possible
}
