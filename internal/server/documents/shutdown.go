package documents

import (
	"context"
	"crypto/sha256"
	"sync"
	"time"

	"dmalloc/message"
)

// HandOver prepares a leadership transfer. It calls do once the company's dirty documents are in the log. New changes
// are queued for the next leader, or until handOverTimeout has passed.
func (s *Service) HandOver(id message.CompanyID, do func()) {
	if c := s.cacheOf(id); c != nil {
		c.handOver(do)
		return
	}
	do()
}

// Flush calls [Service.HandOver] for the given companies, and waits until they are written back or ctx ends.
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

// Shutdown writes back all dirty documents. The node calls it before it cancels its context.
//
// If all nodes stop at once, every leader needs a majority for its own write-back, so this node stays until the other
// leaders have finished. They may get the order to stop slightly later, so it polls them for peerShutdownGrace.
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
	for id := range tables { // any namespace will do: a leader answers a SCAN only after its write-back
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
				if err != nil { // it has stopped, so its write-back is done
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

// peerShuttingDown asks another node whether it is shutting down.
func (s *Service) peerShuttingDown(ctx context.Context, node message.NodeID) (bool, error) {
	m := message.New(message.TEST)
	m.Size = 1
	a, err := s.host.Heap().ForNodes.Ask(ctx, node, m)
	return err == nil && a.Length == 1, err
}
