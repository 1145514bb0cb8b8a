package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	drainRequestsTimeout   = 5 * time.Second // for the requests in progress
	drainLeaderlessTimeout = time.Second     // without a leader, after which those requests are not expected to finish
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

	// Resign fails if no other owner takes over, as when all nodes are stopping. Do not wait for requests then, because Close
	// must write back live documents while the companies still have a majority.
	if err := n.transfers.Resign(ctx); err != nil {
		return err
	}
	unfinished := n.finishRequests(ctx)
	return cmp.Or(n.transfers.Resign(ctx), unfinished) // again, because the node may have won an election in the meantime
}

// awaitFlushes has the other nodes flush their cached writes, for which they may need this node's replicas.
func (n *Node) awaitFlushes(ctx context.Context) {
	if !n.cfg.Settings.WriteBack { // without write-back, no node caches writes
		return
	}
	_ = wait.Each(n.directory.Load().Present(), func(peer message.Node) error { // the node stops in any case
		// Poll each other live node until its cache has no dirty pages.
		for peer.ID != n.cfg.ID && !n.dead(peer.ID) {
			var status message.NodeStatus
			a, err := n.askOnce(ctx, peer.ID, message.New(message.STATUS))
			if err != nil {
				return err
			}
			if json.Unmarshal(a.Data, &status) != nil || status.Cache.Dirty == 0 {
				return nil
			}

			// Announcing the shutdown makes the peer flush: see answerTest.
			m := message.New(message.TEST)
			message.Set(m, message.PingRequest{AskShutdown: true, Echo: n.session()})
			if _, err := n.heap.RPC.AskNode(ctx, peer.ID, m); err != nil {
				return err
			}
			if !wait.Sleep(ctx, drainPoll) {
				return nil
			}
		}
		return nil
	})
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
	allLed := time.Now() // when every local replica last had a leader
	for ctx.Err() == nil && time.Since(allLed) < drainLeaderlessTimeout {
		if n.checkLeaders() == nil {
			allLed = time.Now()
		}
		wait.Sleep(ctx, drainPoll)
	}
}

// admitJob counts a job's request until it is answered, and returns the reply function that ends the count. A stopping node
// refuses a new job, so that its client turns to another node. admitJob has then replied, and returns nil.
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
	a.Value = message.JobAbandoned // tells the client that another node can run the job
	answer(a)
	return nil
}
