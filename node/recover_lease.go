package node

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/server/cluster/member"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A company that starts a new generation may lose leases, and the writes made under them. The new generation does not know those
// leases, so their holders would keep reading stale copies. Holders therefore drop their leases in a company when they learn of
// its new generation, and a founder serves nothing until every node has learned of it. The founder does not wait for nodes whose
// process has exited or that the failure detector considers dead. It waits for at most maxAnnounceWait, which no lease outlasts.

// maxAnnounceWait is the longest lease duration, plus a margin for clock drift.
const maxAnnounceWait = message.MaxLease * time.Millisecond * 102 / 100

// announceTimeout is how long one tick spends on announcing a generation.
const announceTimeout = time.Second

// unknownNodeGrace is how long a founder waits for a node that the failure detector has not heard from since this node started.
const unknownNodeGrace = 3 * time.Second

// presumedDead reports whether a founder need not wait for a node, because the launcher reports that its process has exited, or
// the failure detector considers it dead or has never heard from it.
func (n *Node) presumedDead(id message.NodeID, since time.Time) bool {
	switch n.members.State(id) {
	case member.Dead:
		return true
	case member.Unknown:
		return n.transport.Down(id) || time.Since(since) >= unknownNodeGrace
	}
	return n.transport.Down(id)
}

// unannouncedGenerations holds the local founders of generations that not every node knows yet, with their start times.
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

// overdue reports whether a founder has been waiting for longer than a connected cluster needs.
func (u *unannouncedGenerations) overdue(founder replicaKey) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	since, ok := u.since[founder]
	return ok && time.Since(since) > announceTimeout
}

// announceGeneration asks all live nodes whether they know the generation that r has founded. Once they all do, r may serve.
func (n *Node) announceGeneration(r *owner.Replica) {
	since, ok := n.unannounced.startedAt(r)
	if !ok {
		return
	}

	d := n.directory.Load()
	ctx, cancel := wait.Within(n.ctx, announceTimeout)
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
		case <-time.After(busyInterval): // being asked has made those nodes fetch the directory
		case <-ctx.Done():
			return
		}
	}
}

// rejectUnannounced refuses m and returns true if not every node knows r's generation yet.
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
