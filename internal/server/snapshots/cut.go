package snapshots

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/image"
	"dmalloc/message"
)

const (
	maxQueuedCuts = 2 * message.MaxCompany // that wait to be drawn: each keeps its company's pages in memory
	maxCutResults = 1024
	maxCutWaiters = 16              // who want to know of one cut
	cutTTL        = 2 * time.Minute // after which nobody makes a snapshot of a cut any more
)

type cutID struct {
	company message.CompanyID
	token   uint64
}

func (c cutID) label() string { return fmt.Sprintf("cut %016x %s", c.token, c.company) }

type pendingCut struct {
	cutID
	company.Moment
}

// cutResult is what came of a cut, and who waits for it.
type cutResult struct {
	created time.Time
	done    bool
	kept    message.Kept
	err     error
	waiters []func(message.Kept, error)
}

// enqueueCuts takes in what an entry has cut, from the goroutine that applies entries.
func (s *Service) enqueueCuts(id message.CompanyID, applied *company.Applied) {
	for _, m := range applied.Cuts {
		if !s.cfg.Open() { // which a start reads again
			m.End()
			continue
		}
		c := pendingCut{cutID{id, m.Token}, m}
		select {
		case s.queue <- c:
		default:
			c.End()
			s.finishCut(c.cutID, message.Kept{}, message.Errorf(message.Busy, "node %s has %d companies to write for snapshots, as many as it can; try again", s.host.ID(), maxQueuedCuts))
		}
	}
}

// writeCut writes a company that was cut, and keeps it until it belongs to a snapshot.
func (s *Service) writeCut(c pendingCut) (kept message.Kept, err error) {
	st, err := s.openStore()
	if err != nil {
		return kept, err
	}
	before := s.previous[c.company]
	if before == nil {
		before = new(company.Drawn)
		s.previous[c.company] = before
	}
	d := st.Draft()
	name, im, err := c.Draw(cancelableSink{s.host.Context(), d}, before)
	if err == nil {
		kept = message.Kept{Company: c.company, Image: name.String(), Allocations: im.Allocations, Size: im.Size, Added: d.Added(), Tree: c.ReceiptTree()}
		s.protectLabel(c.label())
		err = d.CommitSoon(c.label(), message.JSON(kept), name) // STORE brings it to the disk
	}
	if err != nil {
		return kept, errors.Join(err, d.Drop())
	}
	return kept, nil
}

// cancelableSink ends a drawing when the node does.
type cancelableSink struct {
	ctx context.Context
	image.Sink
}

func (s cancelableSink) Put(n image.Name, p image.Piece) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	return s.Sink.Put(n, p)
}

// resultOf finds what is known of a cut. a.mu is held.
func (s *Service) resultOf(id cutID) *cutResult {
	m := s.results[id]
	if m == nil {
		m = &cutResult{created: time.Now()}
		s.results[id] = m
	}
	return m
}

func (s *Service) finishCut(id cutID, kept message.Kept, err error) {
	s.mu.Lock()
	m := s.resultOf(id)
	m.done, m.kept, m.err = true, kept, err
	waiting := m.waiters
	m.waiters = nil
	s.mu.Unlock()
	for _, tell := range waiting {
		tell(kept, err)
	}
}

// awaitCut calls tell when a cut is on the disk, or is not going to be.
func (s *Service) awaitCut(id cutID, tell func(message.Kept, error)) {
	s.mu.Lock()
	if s.results[id] == nil && len(s.results) >= maxCutResults {
		s.mu.Unlock()
		tell(message.Kept{}, message.Errorf(message.Busy, "node %s has %d snapshots under way, as many as it can; try again", s.host.ID(), maxCutResults))
		return
	}
	m := s.resultOf(id)
	if !m.done && len(m.waiters) < maxCutWaiters {
		m.waiters = append(m.waiters, tell)
		s.mu.Unlock()
		return
	}
	kept, err := m.kept, m.err
	if !m.done {
		err = message.Errorf(message.Busy, "%d requests wait already for company %s of this snapshot; try again", maxCutWaiters, id.company)
	}
	s.mu.Unlock()
	tell(kept, err)
}

// expireCuts forgets old cuts, and says whether there are others.
func (s *Service) expireCuts() (left bool) {
	s.mu.Lock()
	var tell []func(message.Kept, error)
	for id, m := range s.results {
		if time.Since(m.created) >= cutTTL {
			tell = append(tell, m.waiters...)
			delete(s.results, id)
		}
	}
	left = len(s.results) > 0
	s.mu.Unlock()
	for _, f := range tell {
		f(message.Kept{}, message.Errorf(message.Unavailable, "node %s has not heard of this snapshot for %v; take it again", s.host.ID(), cutTTL))
	}
	return left
}
