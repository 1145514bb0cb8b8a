package recovery

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/server/cluster/member"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A company that starts a new generation may lose leases, and the writes made under them. The new generation does not know those
// leases, so their holders would keep reading stale copies. Holders therefore drop their leases in a company when they learn of
// its new generation, and a founder serves nothing until every node has learned of it. The founder does not wait for nodes whose
// process has exited or that the failure detector considers dead. It waits for at most maxAnnounceWait, which no lease outlasts.
//
// BeginGeneration starts the wait, Announce asks the nodes and ends it, and RejectUnannounced refuses requests in between.

// maxAnnounceWait is the longest lease duration, plus a margin for clock drift.
const maxAnnounceWait = message.MaxLease * time.Millisecond * 102 / 100

// announceTimeout is how long one tick spends on announcing a generation.
const announceTimeout = time.Second

// announceInterval is the pause before the nodes that do not know the generation yet are asked again.
const announceInterval = 50 * time.Millisecond

// unknownNodeGrace is how long a founder waits for a node that the failure detector has not heard from since this node started.
const unknownNodeGrace = 3 * time.Second

// presumedDead reports whether a founder that has been waiting since the given time need not wait for a node. That is so if the
// launcher reports that its process has exited, if the failure detector considers it dead, or if the detector has still not heard
// from it after unknownNodeGrace.
func (s *Service) presumedDead(id message.NodeID, since time.Time) bool {
	switch s.host.PeerState(id) {
	case member.Dead:
		return true
	case member.Unknown:
		return s.host.Exited(id) || time.Since(since) >= unknownNodeGrace
	}
	return s.host.Exited(id)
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

// BeginGeneration records that a local replica is about to found a generation. It serves nothing until Announce has succeeded.
func (s *Service) BeginGeneration(id message.CompanyID, replica uint64) {
	s.unannounced.begin(id, replica)
}

// AnnouncementOverdue reports whether a founder has been waiting for the other nodes for longer than a connected cluster needs.
func (s *Service) AnnouncementOverdue(id message.CompanyID, replica uint64) bool {
	return s.unannounced.overdue(replicaKey{id, replica})
}

// Announce asks all live nodes whether they know the generation that r has founded. Once they all do, r may serve. It gives up
// after announceTimeout, and the node calls it again at its next tick.
func (s *Service) Announce(r *owner.Replica) {
	since, ok := s.unannounced.startedAt(r)
	if !ok { // r has founded no generation, or has announced it already
		return
	}

	d := s.host.Directory()
	ctx, cancel := wait.Within(s.host.Context(), announceTimeout)
	defer cancel()
	informed := make([]bool, len(d.Nodes))
	for {
		var asking sync.WaitGroup
		for i, x := range d.Nodes {
			if x.Gone || x.ID == s.host.ID() || s.presumedDead(x.ID, since) {
				informed[i] = true
			} else if !informed[i] {
				asking.Go(func() { informed[i] = s.host.Heap().RPC.Knows(ctx, x.ID, d) }) // whether it has d, or a newer directory
			}
		}
		asking.Wait()

		if !slices.Contains(informed, false) || time.Since(since) >= maxAnnounceWait {
			s.unannounced.end(r)
			return
		}
		select {
		case <-time.After(announceInterval): // being asked has made those nodes fetch the directory
		case <-ctx.Done():
			return
		}
	}
}

// RejectUnannounced refuses m and returns true if not every node knows r's generation yet.
func (s *Service) RejectUnannounced(r *owner.Replica, m *message.Message, reply service.Reply) bool {
	if r.Generation == 0 { // the company has never been recovered or restored
		return false
	}
	if _, ok := s.unannounced.startedAt(r); !ok {
		return false
	}
	reply(m.Answer(message.NotLeader, fmt.Sprintf("company %s was restored or recovered on node %s, and is waiting for all nodes to drop their old leases; try again", m.Company, s.host.ID())))
	return true
}
