package documents

import (
	"context"
	"crypto/sha256"
	"sync"
	"time"

	"dmalloc/message"
)

// HandOver calls do when the log has all that is in memory of a company, which is about to get another leader. Changes wait for that one.
func (s *Service) HandOver(id message.CompanyID, do func()) {
	if c := s.cacheOf(id); c != nil {
		c.handOver(do)
		return
	}
	do()
}

// Flush is before for several, and for who can wait, until ctx ends.
func (s *Service) Flush(ctx context.Context, all ...message.CompanyID) {
	var wg sync.WaitGroup
	for _, id := range all {
		wg.Go(func() {
			done := make(chan struct{})
			s.HandOver(id, func() { close(done) })
			select {
			case <-done:
			case <-ctx.Done():
			}
		})
	}
	wg.Wait()
}

// BeginShutdown stops serving from memory, so that nothing becomes dirty after [Service.Shutdown] has flushed.
func (s *Service) BeginShutdown() { s.stopping.Store(true) }

// ShuttingDown reports whether [Service.BeginShutdown] was called.
func (s *Service) ShuttingDown() bool { return s.stopping.Load() }

// Shutdown is writeBack before the node ends. If all nodes end at once, each leader needs a majority for what it has answered from memory, so this node
// stays until the others have written theirs. It knows that they end, too, only when they have heard of it: so it waits for that for a moment.
func (s *Service) Shutdown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	var all []message.CompanyID
	for _, c := range s.allCaches() {
		all = append(all, c.r.ID)
	}
	s.Flush(ctx, all...)
	tables := s.liveIDs()
	if tables == nil {
		return
	}
	item := message.Item{Kind: message.CheckKeys, Size: 1, Data: make([]byte, sha256.Size)}
	for id := range tables { // any will do: a leader answers for keys when the log has all that it knows
		item.Key, item.Last = []byte(id), append([]byte(id), 0)
	}
	alone := time.Now().Add(peerShutdownGrace)
	var wg sync.WaitGroup
	for _, r := range s.host.Replicas() {
		leader, _, known := r.Leader()
		if !known || leader == s.host.ID() || r.ID == 0 {
			continue
		}
		wg.Go(func() {
			for ctx.Err() == nil {
				ends, err := s.peerShuttingDown(ctx, leader)
				if err != nil { // it has gone, and so had it written everything
					return
				}
				m := message.New(message.SCAN)
				m.Company, m.Data = r.ID, message.AppendItem(nil, &item)
				if _, err := s.host.Heap().ForNodes.Ask(ctx, leader, m); ends && err == nil || time.Now().After(alone) {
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

// peerShuttingDown asks a node whether it is about to end.
func (s *Service) peerShuttingDown(ctx context.Context, node message.NodeID) (bool, error) {
	m := message.New(message.TEST)
	m.Size = 1
	a, err := s.host.Heap().ForNodes.Ask(ctx, node, m)
	return err == nil && a.Length == 1, err
}
