package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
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
	resignTimeout          = 3 * time.Second // for transferring all leaderships
	drainRequestsTimeout   = 5 * time.Second // for the requests in progress
	drainLeaderlessTimeout = time.Second     // without a leader, after which those requests are not expected to finish
	peerTimeout            = time.Second     // for another node to report its status, or to take over one company
	drainPoll              = 10 * time.Millisecond
)

// Drain prepares a planned stop; the caller calls Close afterward. The node reports that it is not ready, releases its
// leases, transfers the leadership of its companies, and waits for the requests in progress. Every step has a time
// limit. The error says what was left undone, and does not prevent Close.
func (n *Node) Drain(ctx context.Context) error {
	n.stopping.Store(true)
	ctx = wait.WithAllowance(ctx, n.latency.Allowance)

	var leases sync.WaitGroup
	defer leases.Wait()
	leases.Go(func() { // first, because the other nodes may be about to stop too
		ctx, cancel := wait.Within(ctx, releaseTimeout)
		defer cancel()
		n.holder.ReleaseAll(ctx)
	})

	if err := n.resign(ctx); err != nil {
		return err // Close must write back live documents while the companies still have a majority
	}
	unfinished := n.finishRequests(ctx)
	return cmp.Or(n.resign(ctx), unfinished) // it may have won an election in the meantime
}

// awaitFlushes has the other nodes flush their cached writes, for which they may need this node's replicas.
func (n *Node) awaitFlushes(ctx context.Context) {
	if !n.cfg.Settings.WriteBack {
		return
	}
	_ = wait.Each(n.directory.Load().Present(), func(peer message.Node) error { // the node stops in any case
		for peer.ID != n.cfg.ID && !n.dead(peer.ID) {
			var status message.NodeStatus
			a, err := n.askOnce(ctx, peer.ID, message.New(message.STATUS))
			if err != nil {
				return err
			}
			if json.Unmarshal(a.Data, &status) != nil || status.Cache.Dirty == 0 {
				return nil
			}

			m := message.New(message.TEST)
			message.Set(m, message.PingRequest{AskShutdown: true, Echo: n.session()})
			if _, err := n.heap.Ask(ctx, peer.ID, m); err != nil {
				return err
			}
			if !wait.Sleep(ctx, drainPoll) {
				return nil
			}
		}
		return nil
	})
}

// resign transfers the leadership of every company that this node leads and that has other owners.
func (n *Node) resign(ctx context.Context) error {
	ctx, cancel := wait.Within(ctx, resignTimeout)
	defer cancel()
	for {
		d := n.directory.Load()
		var led []*owner.Replica
		var ids []message.CompanyID
		var others []message.NodeID
		for _, r := range n.owners.Replicas() {
			if owners := n.otherVoters(d.Company(r.ID)); r.Leads() && len(owners) > 0 {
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
		peers := n.candidates(ctx, d, slices.Compact(others))
		if possible := n.transferAll(ctx, d, led, peers); !possible {
			return fmt.Errorf("the other owners of companies %v are down or stopping", ids)
		}
		if slices.ContainsFunc(led, (*owner.Replica).Leads) {
			wait.Sleep(ctx, drainPoll)
		}
	}
}

// transferAll makes one attempt to transfer each of the companies to its successor among peers. It reports whether any of them has
// a successor, or may soon have one.
func (n *Node) transferAll(
	ctx context.Context,
	d *message.Directory,
	led []*owner.Replica,
	peers map[message.NodeID]*candidate,
) (possible bool) {
	var transfers sync.WaitGroup
	for _, r := range led {
		to, found, later := successor(n.otherVoters(d.Company(r.ID)), r.Status(), peers)
		possible = possible || found || later
		if !found {
			continue
		}

		peers[to.Node].leads++
		transfers.Go(func() {
			ctx, cancel := wait.Within(ctx, peerTimeout)
			defer cancel()
			_ = r.HandOver(ctx, to, election.Shutdown, n.documents.Hold) // the next round tries again
		})
	}
	transfers.Wait()
	return possible
}

// otherVoters returns the voting owners of a company on other nodes.
func (n *Node) otherVoters(c *message.Company) []message.Owner {
	if c == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Owners), func(o message.Owner) bool {
		return o.Node == n.cfg.ID || o.Joining
	})
}

// candidate is a node that may take over a leadership.
type candidate struct {
	message.NodeStatus      // empty if it did not answer in time
	master             bool // it would take the leadership anyway
	leads              int  // companies, including those that it is about to get
}

// candidates asks the given nodes for their status. It leaves out those that are down or stopping.
func (n *Node) candidates(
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
			c := n.askCandidate(ctx, id)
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
func (n *Node) askCandidate(ctx context.Context, id message.NodeID) *candidate {
	ctx, cancel := wait.Within(ctx, peerTimeout)
	defer cancel()
	c := &candidate{}
	a, err := n.askOnce(ctx, id, message.New(message.STATUS))
	if err == nil && a.Status == message.Done {
		err = json.Unmarshal(a.Data, &c.NodeStatus)
	}

	slow := errors.Is(err, context.DeadlineExceeded) && !n.dead(id)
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

// successor chooses the next leader among the owners that have caught up: one that is not leaving and has finished starting,
// then the master, then the one that leads the fewest companies. later reports that some owner may qualify soon.
func successor(
	owners []message.Owner,
	own message.ReplicaStatus,
	peers map[message.NodeID]*candidate,
) (to message.Owner, found, later bool) {
	var best []int
	for _, o := range owners {
		c := peers[o.Node]
		if c == nil {
			continue
		}
		at := slices.IndexFunc(c.Replicas, func(r message.ReplicaStatus) bool {
			return r.Company == own.Company && r.Replica == o.Replica
		})
		if at < 0 || !readyToLead(c.Replicas[at], own.Applied, 0) {
			later = true
			continue
		}
		rank := []int{lastIf(o.Leaving), lastIf(!c.CaughtUp), lastIf(!c.master), c.leads}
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

// finishRequests waits for HTTP requests, queries and jobs. Clients resend all other requests to another node.
func (n *Node) finishRequests(ctx context.Context) error {
	ctx, cancel := wait.Within(ctx, drainRequestsTimeout)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		defer cancel()
		n.awaitLeaderless(ctx) // the requests are then not expected to finish
	})

	if n.web != nil && n.web.Drain(ctx) != nil {
		return errors.New("some HTTP requests did not finish in time")
	}
	for len(n.querySlots) > 0 || n.openJobs.Load() > 0 || n.jobs.Running() > 0 {
		wait.Sleep(ctx, drainPoll)
		if ctx.Err() != nil {
			return errors.New("some jobs or queries did not finish in time")
		}
	}
	return nil
}

// awaitLeaderless returns once some local replica has had no leader for drainLeaderlessTimeout, or when ctx is done.
func (n *Node) awaitLeaderless(ctx context.Context) {
	served := time.Now()
	for ctx.Err() == nil && time.Since(served) < drainLeaderlessTimeout {
		if n.checkLeaders() == nil {
			served = time.Now()
		}
		wait.Sleep(ctx, drainPoll)
	}
}

// admitJob counts a job's request until it is answered. A stopping node sends new jobs to other nodes, and returns nil.
func (n *Node) admitJob(m *message.Message, reply func(*message.Message)) func(*message.Message) {
	n.openJobs.Add(1)
	answer := func(a *message.Message) {
		reply(a)
		n.openJobs.Add(-1)
	}
	if !n.stopping.Load() || m.Token != 0 { // a token resumes a job that has started
		return answer
	}
	a := m.Answer(message.Unavailable, fmt.Sprintf("node %s is shutting down; nothing was changed", n.cfg.ID))
	a.Value = message.JobAbandoned
	answer(a)
	return nil
}
