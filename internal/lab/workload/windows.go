package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// window is the time of an operation on the cluster that saves or replaces what cells hold.
type window struct {
	ops       map[*cell]history.Action
	call, end int64
	// forgets says that the cluster may lose the stored outcomes of any requests, and not only of those on these cells.
	forgets bool
}

// clockLag bounds the time for which a company has no leader just after its recovery. Its clock stands still meanwhile, so it may
// take a retry that began this much later for one from before the recovery.
const clockLag = 5 * time.Second

// announce begins a window. effect says what it does to a cell, and is false if it does nothing.
func (s *Set) announce(forgets bool, effect func(*cell) (history.Action, bool)) (end func()) {
	w := &window{ops: map[*cell]history.Action{}, call: s.clock.Stamp(), end: history.Forever, forgets: forgets}
	for _, r := range s.runs {
		for _, c := range r.cells {
			if do, ok := effect(c); ok {
				w.ops[c] = do
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.windows = append(s.windows, w)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		w.end = s.clock.Stamp()
	}
}

// Snapshot announces that a snapshot is being taken. Call end when it is complete.
func (s *Set) Snapshot() (end func()) {
	return s.announce(false, func(*cell) (history.Action, bool) { return history.Save, true })
}

// Restore announces that the last announced snapshot is being restored (WORKLOAD3). Call end when that is complete.
func (s *Set) Restore() (end func()) {
	return s.announce(true, func(c *cell) (history.Action, bool) {
		if c.kind == lockCell { // it comes back with another token
			return history.Discard, true
		}
		return history.Restore, true
	})
}

// MayLoseLeader announces a fault that may depose a leader, which loses the latest changes of live documents (WORKLOAD4). Call end
// when the fault is over and any election has ended.
func (s *Set) MayLoseLeader() (end func()) {
	return s.announce(false, func(c *cell) (history.Action, bool) { return history.Discard, c.live })
}

// MayLose announces that a company is about to lose its majority, and will be recovered (WORKLOAD4). No slots may be moving, and h
// must have the current directory. Call end when the recovery is complete.
func (s *Set) MayLose(ctx context.Context, h *client.Heap, company message.CompanyID) (end func(), err error) {
	stored := map[*cell]bool{}
	for _, r := range s.runs {
		for _, c := range r.cells {
			if stored[c], err = r.storedIn(ctx, h, c, company); err != nil {
				return nil, fmt.Errorf("locate %s of %s: %w", c.name, r.object, err)
			}
		}
	}
	endWindow := s.announce(true, func(c *cell) (history.Action, bool) { return history.Discard, stored[c] })
	return func() {
		endWindow()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.recoveries = append(s.recoveries, s.clock.Stamp())
	}, nil
}

// justRecovered reports whether a recovery ended less than clockLag before a time.
func (s *Set) justRecovered(at int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.recoveries, func(end int64) bool { return end <= at && at-end < int64(clockLag) })
}

// forgotten reports whether the cluster may have lost the outcome of a request that began at a time.
func (s *Set) forgotten(q *request, since int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.windows, func(w *window) bool {
		return w.end > since && (w.forgets || w.ops[q.cells[0]] == history.Discard)
	})
}

// overlaps counts the windows that may have replaced what a cell held while a call ran. covered says that the call ran entirely
// within one that may lose changes. s.mu is held.
func (s *Set) overlaps(c *cell, op history.Op) (n int, covered bool) {
	for _, w := range s.windows {
		if do := w.ops[c]; (do == history.Discard || do == history.Restore) && w.end > op.Call && w.call < op.Return {
			n++
			covered = covered || do == history.Discard && w.call < op.Call && op.Return < w.end
		}
	}
	return n, covered
}

// MayLoseRegisters announces that registers are about to lose their quorum, and will be recovered (WORKLOAD4). Call end when the
// recovery is complete.
func (s *Set) MayLoseRegisters() (end func()) {
	return s.announce(false, func(c *cell) (history.Action, bool) { return history.Discard, c.kind == registerCell })
}

// MayLoseAll announces that every cell may lose changes (WORKLOAD4). Call end when the cluster has its new state.
func (s *Set) MayLoseAll() (end func()) {
	return s.announce(true, func(*cell) (history.Action, bool) { return history.Discard, true })
}
