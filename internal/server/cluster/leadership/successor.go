package leadership

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"

	"dmalloc/client"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// otherVoters returns the voting owners of a company on other nodes.
func (t *Transfers) otherVoters(c *message.Company) []message.Owner {
	if c == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Owners), func(o message.Owner) bool {
		return o.Node == t.host.ID() || o.Joining
	})
}

// candidate is a node that may take over a leadership.
type candidate struct {
	message.NodeStatus      // empty if it did not answer in time
	master             bool // it is the master, which would take the leadership anyway
	leads              int  // the number of companies that it leads, including those that it is about to get
}

// candidates asks the given nodes for their status. It leaves out those that are down or stopping.
func (t *Transfers) candidates(
	ctx context.Context,
	d *message.Directory,
	nodes []message.NodeID,
) map[message.NodeID]*candidate {
	var mu sync.Mutex
	var asked sync.WaitGroup
	all := map[message.NodeID]*candidate{}
	master, hasMaster := d.ActiveMaster()
	for _, id := range nodes {
		asked.Go(func() {
			c := t.askCandidate(ctx, id)
			if c == nil {
				return
			}
			c.master = hasMaster && id == master

			mu.Lock()
			defer mu.Unlock()
			all[id] = c
		})
	}
	asked.Wait()
	return all
}

// askCandidate asks a node for its status. It returns nil if the node is down or stopping, but not if it is merely slow.
func (t *Transfers) askCandidate(ctx context.Context, id message.NodeID) *candidate {
	ctx, cancel := wait.Within(ctx, peerTimeout)
	defer cancel()
	c := &candidate{}
	a, err := t.host.AskOnce(ctx, id, message.New(message.STATUS))
	if err == nil && a.Status == message.Done {
		err = json.Unmarshal(a.Data, &c.NodeStatus)
	}

	slow := errors.Is(err, context.DeadlineExceeded) && !t.host.Dead(id)
	down := err != nil && !slow
	if down || c.Stopping {
		return nil
	}

	for _, r := range c.Replicas {
		if r.Leader != nil && *r.Leader == id {
			c.leads++
		}
	}
	return c
}

// successor chooses the next leader among the owners that have caught up. own is the status of the leader's replica, and peers
// has the nodes that are up. In this order, it prefers an owner that is not leaving, a node that has finished starting, the
// master, and the node that leads the fewest companies. later reports that some owner is not ready, but may be soon.
func successor(
	owners []message.Owner,
	own message.ReplicaStatus,
	peers map[message.NodeID]*candidate,
) (to message.Owner, found, later bool) {
	var best []int // the rank of to; ranks are compared element by element, and the lowest wins
	for _, o := range owners {
		c := peers[o.Node]
		if c == nil {
			continue
		}
		at := slices.IndexFunc(c.Replicas, func(r message.ReplicaStatus) bool {
			return r.Company == own.Company && r.Replica == o.Replica
		})
		if at < 0 || !readyToLead(c.Replicas[at], own.Applied, 0) { // 0: it need not have applied any particular membership change
			later = true
			continue
		}
		rank := []int{lastIf(o.Leaving), lastIf(!c.CaughtUp), lastIf(!c.master), c.leads} // CaughtUp: the node has finished starting
		if !found || slices.Compare(rank, best) < 0 {
			to = o
			found = true
			best = rank
		}
	}
	return to, found, later
}

// lastIf returns a rank that sorts after the others if b is true.
func lastIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

// readyToLead reports whether the target replica exists, is within maxLag entries of the leader's applied index, and has applied
// the membership change configChangeID, so that it knows that it is a voter. A configChangeID of 0 omits the last check.
func readyToLead(target message.ReplicaStatus, applied, configChangeID uint64) bool {
	exists := target.Replica != 0
	caughtUp := target.Applied+maxLag >= applied
	// Members is the index of the last membership change that the replica has applied.
	knowsPromotion := target.Members >= configChangeID
	return exists && caughtUp && knowsPromotion
}

// maxLag is the number of entries by which a replica may trail the others and still count as caught up. Replicas are queried at
// different moments, so under load their indexes always differ.
const maxLag = 1000

// caughtUp reports whether a node's replica of a company is within maxLag entries of the others. A transfer to a lagging replica
// would leave the company without a leader until that replica has caught up.
func caughtUp(ctx context.Context, heap *client.Heap, c *message.Company, node message.NodeID) bool {
	var own, highest uint64
	for _, o := range c.Owners {
		applied := membership.Applied(ctx, heap.RPC, o.Node, c.ID, o.Replica)
		if o.Node == node {
			own = applied
		} else {
			highest = max(highest, applied)
		}
	}
	return own+maxLag >= highest
}
