package documents

import (
	"context"
	"crypto/sha256"
	"sync"
	"time"

	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A live document that is dirty exists only in the leader's memory. This file keeps such documents from being lost in the two
// planned ways in which a leader can lose its role: a leadership transfer, and the shutdown of the leader or of the followers
// that it needs.

// SuspendCache prepares a leadership transfer (DOCUMENTS4). It stops serving a company's documents from memory, and returns when
// the dirty ones are in the log. Requests are queued until the caller calls release, which it must do after an error, too.
func (s *Service) SuspendCache(ctx context.Context, id message.CompanyID) (release func(), err error) {
	s.suspensions[id].Add(1)
	release = func() {
		c := s.cacheOf(id)
		if c != nil {
			// The transfer may still be in progress, so the cache must not serve from memory yet. Close it. It opens again only
			// after a proposal, and Raft drops proposals during a transfer, so it stays closed until the outcome is certain.
			// A write-back that is already in flight must not open it either, and does not if c.bypasses has changed.
			c.mu.Lock()
			c.bypasses++
			c.invalidate()
			c.unlock()
		}

		// End the suspension, and serve the requests that it has queued.
		s.suspensions[id].Add(-1)
		c = s.cacheOf(id) // a request may have created it just now
		if c != nil {
			c.mu.Lock()
			defer c.unlock()
			c.retryQueued()
		}
	}
	return release, s.flush(ctx, id)
}

// flush waits until the documents of a company that are dirty now are in the log.
func (s *Service) flush(ctx context.Context, id message.CompanyID) error {
	c := s.cacheOf(id)
	if c == nil {
		return nil
	}
	done := make(chan struct{})
	c.mu.Lock()
	c.afterFlush(func() { close(done) })
	c.unlock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return message.Errorf(message.Timeout, "company %s has not written its live documents back yet; try again", id)
	}
}

// BeginShutdown stops serving from memory, so that nothing becomes dirty after [Service.Shutdown] has flushed.
func (s *Service) BeginShutdown() { s.stopping.Store(true) }

// ShuttingDown reports whether [Service.BeginShutdown] was called.
func (s *Service) ShuttingDown() bool { return s.stopping.Load() }

// Shutdown writes back all dirty documents. The node calls it before it cancels its context.
//
// If all nodes stop at once, every leader needs a majority for its own write-back, so this node must not leave too early. It
// takes three steps:
//
//  1. It writes back the documents of the companies that it leads.
//  2. It tells the other nodes that it is stopping. A leader that needs this node for its majority then dirties no more documents
//     (losingMajority, DOCUMENTS5).
//  3. For each company that it follows, it waits for the leader's write-back. The leader may get the order to stop slightly
//     later, so this is repeated until the leader is stopping too, or peerShutdownGrace has passed.
func (s *Service) Shutdown(ctx context.Context) {
	ctx, cancel := wait.Within(ctx, shutdownTimeout)
	defer cancel()
	_ = wait.Each(s.allCaches(), func(c *cache) error { return s.flush(ctx, c.r.ID) }) // the node stops in any case

	// The rest waits for the other leaders, which is unnecessary if no namespace is live.
	tables := s.liveIDs()
	if tables == nil {
		return
	}

	// A leader answers a SCAN of any live namespace only after its write-back, so a SCAN serves to wait for that. Its result
	// does not matter, so build a minimal one, for whichever namespace the loop visits last.
	item := message.Item{Kind: message.CheckKeys, Size: 1, Data: make([]byte, sha256.Size)}
	for id := range tables {
		item.Key = []byte(id)
		item.Last = append([]byte(id), 0)
	}

	graceEnd := time.Now().Add(peerShutdownGrace)
	var wg sync.WaitGroup
	grace, cancelGrace := context.WithDeadline(ctx, graceEnd)
	defer cancelGrace()
	// Tell the other nodes about this shutdown, because any of them may become a leader.
	for _, n := range service.Peers(s.host.Directory(), s.host.ID(), 0) {
		wg.Go(func() { _, _ = s.peerShuttingDown(grace, n) }) // only the telling matters here
	}

	// Wait for the leader of each company in which this node is a follower.
	for _, r := range s.host.Replicas() {
		leader, _, known := r.Leader()
		if !known || leader == s.host.ID() || r.ID == 0 { // company 0, the directory, has no documents
			continue
		}
		wg.Go(func() {
			for ctx.Err() == nil {
				stopping, err := s.peerShuttingDown(ctx, leader)
				if err != nil { // it has stopped, so its write-back is done
					return
				}

				// The leader may still dirty documents after this SCAN, unless it had already begun to shut down.
				m := message.New(message.SCAN)
				m.Company = r.ID
				m.Data = message.AppendItem(nil, &item)
				_, err = s.host.Heap().RPC.AskNode(ctx, leader, m)
				finished := stopping && err == nil
				if finished || time.Now().After(graceEnd) {
					return
				}

				select {
				case <-time.After(retryInterval):
				case <-ctx.Done():
				}
			}
		})
	}
	wg.Wait()
}

// peerShuttingDown tells another node that this one is shutting down, and asks whether it is too.
func (s *Service) peerShuttingDown(ctx context.Context, node message.NodeID) (bool, error) {
	m := message.New(message.TEST)
	message.Set(m, message.PingRequest{AskShutdown: true, Echo: s.cfg.Session})
	a, err := s.host.Heap().RPC.AskNode(ctx, node, m)
	return err == nil && a.PingReply().ShuttingDown, err
}

// NoteShutdown records that another node is shutting down. session identifies that node's current start (see Config.Session).
// The record applies until the directory shows that the node has started again.
func (s *Service) NoteShutdown(id message.NodeID, session uint64) {
	if s.host.Directory().Node(id) != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.stopped[id] = max(s.stopped[id], session)
	}
}

// sessionOf returns the session that the directory records for a node: see Config.Session.
func sessionOf(n *message.Node) uint64 { return n.Incarnation<<32 | n.Boot }

// losingMajority reports whether the announced shutdown of other nodes may leave a company without a majority. The leader's
// lease would last a little longer than the majority, and in that time the leader would acknowledge changes that it can never
// write back.
func (s *Service) losingMajority(id message.CompanyID) bool {
	d := s.host.Directory()
	c := d.Company(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if c == nil || len(s.stopped) == 0 {
		return false
	}

	// Sort the company's owners into those that have announced their shutdown, those that are down, and the voters that remain.
	var stopped, down, voting int
	for _, o := range c.Owners {
		session, announced := s.stopped[o.Node]
		switch {
		case announced && session >= sessionOf(d.Node(o.Node)): // it has not started again since
			stopped++
		case s.cfg.Down(o.Node):
			down++
		case !o.Joining && !o.Leaving: // do not count on these, because the directory learns late whether they have a vote
			voting++
		}
	}
	return stopped > 0 && voting <= stopped+down // the remaining voters are no majority
}
