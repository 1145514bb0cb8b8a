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

// Some faults and operations suspend a guarantee: for example, a recovery may lose acknowledged changes. The user of a Set
// announces each of them as a window in time, by calling a method such as MayLose before it, and the returned function after it.
// A window is used in two ways:
//
//   - When it ends, its effect on each cell joins that cell's history, as an operation that lasted as long as the window. The
//     operation Discard tells the checker that the cell may have lost changes.
//   - The checks that use no history ask whether a window overlaps a request (announced, forgotten) before they report a finding.
//
// For example, if a window with a Discard overlaps the write of 5, a later read may return the value from before that write.

// cause is why a window was announced.
type cause int

const (
	saving       cause = iota // a snapshot is being taken
	rollback                  // a restore or a recovery; it may also erase the stored outcomes of requests on unaffected cells
	leaderLoss                // see MayLoseLeader
	registerLoss              // see MayLoseRegisters
	fullHeap                  // see MayFill
	wrongClocks               // see MaySkew
)

// window is the period of an operation or a fault that changes what the cluster guarantees.
type window struct {
	cause     cause
	ops       map[*cell]history.Op // what it does to each cell that it affects; set by announce, and extended by admit
	call, end int64                // the stamps of its start and end; end is history.Forever while it is open
	skew      time.Duration        // for wrongClocks: the additional difference between clocks
	restores  *Saved               // for a rollback: the snapshot that it restores; nil for a recovery
	repeats   int                  // for a restore: how often it was repeated
}

func (w *window) isOpen() bool { return w.end == history.Forever }

// losesData reports whether the window is a rollback to an unknown state, as opposed to the restore of a snapshot.
func (w *window) losesData() bool { return w.cause == rollback && w.restores == nil }

// clockLag bounds the time for which a company has no leader just after its recovery. The company's clock, by which it judges the
// age of a request, stands still meanwhile. So a request that began within clockLag after the recovery may seem to be from before
// it. The company then refuses its retry with TooOld.
const clockLag = 5 * time.Second

// flushTime is twice the time for which a live cell may have a change that is not in the log. A live cell is a live document or
// a word under a write-back lease: its changes are acknowledged first, and written back (flushed) later.
const flushTime = 2500 * time.Millisecond

// announce begins a window. effect returns what the window does to a cell, or false if it does nothing. effect runs with s.mu held.
func (s *Set) announce(w *window, effect func(*cell) (history.Op, bool)) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	w.ops = map[*cell]history.Op{}
	w.call = s.clock.Stamp()
	w.end = history.Forever
	for _, r := range s.runs {
		for _, c := range r.cells {
			if op, ok := effect(c); ok {
				w.ops[c] = op
			}
		}
	}

	s.windows = append(s.windows, w)
	if w.cause == rollback { // s.era is a context that lasts until the next rollback, and so stops the scripts' steps in progress
		s.endEra()
		s.era, s.endEra = context.WithCancel(context.Background())
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.end(w)
	}
}

// end ends a window if it is open, and adds its operations to the histories of their cells. s.mu is held.
func (s *Set) end(w *window) {
	if !w.isOpen() {
		return
	}

	w.end = s.clock.Stamp()
	for c, op := range w.ops {
		op.Call = w.call
		op.Return = w.end
		if !op.Unknown && op.Do != history.Discard {
			// The window saves or restores the cell. If a possible loss overlaps it, the value that it saved or restored is unknown.
			op.Unknown = len(s.overlapping(c, op, history.Discard)) > 0
		}
		c.ops = append(c.ops, op)
		op.Optional = true // a restore that was repeated adds a copy for each repeat, which may or may not have taken effect
		c.ops = append(c.ops, slices.Repeat([]history.Op{op}, w.repeats)...)
		if w.restores != nil {
			// If the snapshot was taken while the cell's table was being dropped, the restored cluster may finish that drop.
			w.restores.resumeDrop(c, w.call)
		}
	}
}

// mayLose begins a window in which the cells for which loses is true may lose changes. With no such cell, the window only marks
// a period.
func (s *Set) mayLose(why cause, loses func(*cell) bool) (end func()) {
	return s.announce(&window{cause: why}, func(c *cell) (history.Op, bool) {
		return history.Op{Do: history.Discard}, loses(c)
	})
}

// MayFill announces that the heap or a disk may be full until end is called. At other times, out_of_memory is a finding.
func (s *Set) MayFill() (end func()) { return s.mayLose(fullHeap, func(*cell) bool { return false }) }

// MaySkew announces that two clocks may differ by this much more until end is called.
//
// Its window adds no operation to any history. Instead, it makes the time at which a value expires less certain (widen). The
// callback does that for the writes that are already recorded, and record.go does it for each later one. Locks get no such
// allowance (WORKLOAD12).
func (s *Set) MaySkew(by time.Duration) (end func()) {
	w := &window{cause: wrongClocks, skew: by}
	return s.announce(w, func(c *cell) (history.Op, bool) {
		if s.expiresByWallClock(c.kind) {
			for i := range c.ops {
				w.widen(&c.ops[i])
			}
		}
		return history.Op{}, false
	})
}

// widen accounts for a wrongClocks window in a write with a TTL. op.Expires has the earliest and the latest stamp at which the
// written value may expire, and widen moves them apart by the window's skew.
func (w *window) widen(op *history.Op) {
	earliest, latest := op.Expires[0], op.Expires[1]
	skew := int64(w.skew)
	if earliest == 0 { // it does not expire
		return
	}
	// Ignore a window that ended before the write, or began after the value had expired even by a clock that is skew behind.
	if w.end < op.Call || w.call-skew > latest {
		return
	}
	op.Expires[0] = max(earliest-skew, min(earliest, w.call)) // a wrong clock cannot make it expire before the window has begun
	op.Expires[1] = min(latest, history.Forever-skew) + skew  // latest+skew, but at most Forever
}

// MayLoseLeader announces a fault that may depose a leader, which loses the latest changes of live documents, or cut off the
// holder of a write-back lease (WORKLOAD4). Call end when the fault is over and any election has ended.
func (s *Set) MayLoseLeader() (end func()) {
	return s.mayLose(leaderLoss, func(c *cell) bool { return c.live && !s.flushed(c) })
}

// flushed reports whether a live cell was last changed so long ago that it must have been written back. When in doubt it returns
// false, which is safe: the checker then merely tolerates a loss in that cell. s.mu is held.
func (s *Set) flushed(c *cell) bool {
	recently := history.Op{Call: int64(s.Now() - flushTime), Return: history.Forever}
	// A request in progress or a recent loss may have changed the cell. An empty cell does not count as flushed either, so admit
	// lets requests fill it.
	if c.open != 0 || c.seen.value == 0 || s.overlapping(c, recently, history.Discard) != nil {
		return false
	}
	isRecentChange := func(o history.Op) bool {
		// A listing that shows that a document exists is recorded as a failed swap without an Arg (listDocument). It only reads.
		isListing := o.Do == history.Swap && o.Arg == 0
		return o.Changes() && !isListing && o.Return > recently.Call
	}
	return !slices.ContainsFunc(c.ops, isRecentChange)
}

// admit reports whether a request may start now. It refuses only changes of live cells, during a leaderLoss window.
//
// A live cell that was flushed when the window began must lose nothing. Reads can verify that only while the cell stays
// unchanged, because a new change might be lost. So admit refuses to change such a cell, unless the caller insists by setting
// demand. It then records in the window that the cell may lose changes after all. s.mu is held.
func (s *Set) admit(q *request, demand bool) bool {
	mayChange := q.changes() || q.script != nil
	for _, w := range s.windows {
		if !mayChange || w.cause != leaderLoss || !w.isOpen() {
			continue
		}
		for _, c := range q.cells {
			if !c.live {
				continue
			}
			if _, loses := w.ops[c]; !loses && !demand { // the window has no operation for a cell that was flushed
				return false
			}
			w.ops[c] = history.Op{Do: history.Discard} // without demand, the cell has this operation already
		}
	}
	return true
}

// MayLose announces that a company is about to lose its majority, and will be recovered (WORKLOAD4). No slots may be moving, and h
// must have the current directory. Call end when the recovery is complete.
func (s *Set) MayLose(ctx context.Context, h *client.Heap, company message.CompanyID) (end func(), err error) {
	stored := map[*cell]bool{}
	for _, r := range s.runs {
		for _, c := range r.cells {
			stored[c], err = r.storedIn(ctx, h, c, company) // whether the cell depends on that company
			if err != nil {
				return nil, fmt.Errorf("locate %s of %s: %w", c.name, r.object, err)
			}
		}
	}

	endWindow := s.mayLose(rollback, func(c *cell) bool { return stored[c] })
	return func() {
		endWindow()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.recoveries = append(s.recoveries, s.clock.Stamp())
	}, nil
}

// justRecovered reports whether a request began so soon after a recovery that it may get TooOld (see clockLag). The request's own
// duration extends that period, because the company's clock may also have stood still while the request waited.
func (s *Set) justRecovered(op history.Op) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	duration := op.Return - op.Call
	return slices.ContainsFunc(s.recoveries, func(end int64) bool {
		return end <= op.Call && op.Call-end < int64(clockLag)+duration
	})
}

// forgotten reports whether the cluster may have lost the stored outcome of a request that began at the stamp since. That happens
// in any rollback, and in a window that may lose changes of the request's cell.
func (s *Set) forgotten(q *request, since int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.windows, func(w *window) bool {
		return w.end > since && (w.cause == rollback || w.ops[q.cells[0]].Do == history.Discard)
	})
}

// announced reports whether a window with the given cause has been open at any time after the stamp since. With 0, it considers
// all windows that Settle has not discarded.
func (s *Set) announced(why cause, since int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.windows, func(w *window) bool { return w.cause == why && w.end > since })
}

func (s *Set) rolledBack(since int64) bool { return s.announced(rollback, since) }
func (s *Set) mayBeFull(since int64) bool  { return s.announced(fullHeap, since) }
func (s *Set) skewed(since int64) bool     { return s.announced(wrongClocks, since) }

// overlapping returns the windows that overlap op in time, and whose operation on the cell is of the kind do. s.mu is held.
func (s *Set) overlapping(c *cell, op history.Op, do history.Action) (all []*window) {
	for _, w := range s.windows {
		if w.end > op.Call && w.call < op.Return && w.ops[c].Do == do {
			all = append(all, w)
		}
	}
	return all
}

// MayLoseRegisters announces that registers are about to lose their quorum, and will be recovered (WORKLOAD4). Call end when the
// recovery is complete.
func (s *Set) MayLoseRegisters() (end func()) {
	return s.mayLose(registerLoss, func(c *cell) bool { return c.kind == registerCell })
}

// MayLoseAll announces that every cell may lose changes (WORKLOAD4). Call end when the cluster has its new state.
func (s *Set) MayLoseAll() (end func()) {
	return s.mayLose(rollback, func(*cell) bool { return true })
}
