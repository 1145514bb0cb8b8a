package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/server/member"
	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

// Leases, and what was written under them, may be among what a company loses that begins anew. It does not know those,
// and their holders go on reading their copies. So holders give all leases up when they hear of a new generation, and
// its founder does nothing before every node has heard of it that can: those whose process has ended, or that the failure
// detector has for dead, are not waited for, and no lease lasts for longer than unheardOf.

// maxAnnounceWait is how long a founder waits at most: a lease's longest time, and what clocks may go wrong by.
const maxAnnounceWait = message.MaxLease * time.Millisecond * 102 / 100

// announceTimeout is how long one tick spends on that.
const announceTimeout = time.Second

// unknownNodeGrace is after how long a node that the failure detector has not heard of since this one started counts as dead.
const unknownNodeGrace = 3 * time.Second

// presumedDead says whether a node need not be waited for: whoever started its process says that it has ended, or the failure
// detector that it is dead.
func (n *Node) presumedDead(id message.NodeID, since time.Time) bool {
	switch n.members.State(id) {
	case member.Dead:
		return true
	case member.Unknown:
		return n.transport.Down(id) || time.Since(since) >= unknownNodeGrace
	}
	return n.transport.Down(id)
}

// unannouncedGenerations are the generations that began here and of which not everybody has heard, by company.
type unannouncedGenerations struct {
	mu    sync.Mutex // guards since
	since map[replicaKey]time.Time
}

func (u *unannouncedGenerations) begin(id message.CompanyID, replica uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.since == nil {
		u.since = map[replicaKey]time.Time{}
	}
	u.since[replicaKey{id, replica}] = time.Now()
}

func (u *unannouncedGenerations) end(r *owner.Replica) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.since, replicaKey{r.ID, r.Replica})
}

func (u *unannouncedGenerations) startedAt(r *owner.Replica) (since time.Time, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	since, ok = u.since[replicaKey{r.ID, r.Replica}]
	return since, ok
}

// announceGeneration asks all nodes that live whether they have heard of a generation that began here.
func (n *Node) announceGeneration(r *owner.Replica) {
	since, ok := n.unannounced.startedAt(r)
	if !ok {
		return
	}
	d := n.directory.Load()
	ctx, cancel := context.WithTimeout(n.ctx, announceTimeout)
	defer cancel()
	informed := make([]bool, len(d.Nodes))
	for {
		var asking sync.WaitGroup
		for i, x := range d.Nodes {
			if x.Gone || x.ID == n.cfg.ID || n.presumedDead(x.ID, since) {
				informed[i] = true
			} else if !informed[i] {
				asking.Go(func() { informed[i] = n.heap.Knows(ctx, x.ID, d) })
			}
		}
		asking.Wait()
		if !slices.Contains(informed, false) || time.Since(since) >= maxAnnounceWait {
			n.unannounced.end(r)
			return
		}
		select {
		case <-time.After(busyInterval): // who was asked has begun to ask for the directory
		case <-ctx.Done():
			return
		}
	}
}

// rejectUnannounced refuses what is asked of a generation of which not everybody has heard.
func (n *Node) rejectUnannounced(r *owner.Replica, m *message.Message, reply func(*message.Message)) bool {
	if r.Generation == 0 {
		return false
	}
	if _, ok := n.unannounced.startedAt(r); !ok {
		return false
	}
	reply(m.Answer(message.NotLeader, fmt.Sprintf("company %s was restored or recovered on node %s, and is waiting for all nodes to drop their old leases; try again", m.Company, n.cfg.ID)))
	return true
}
