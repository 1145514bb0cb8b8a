package workload

import (
	"context"
	"maps"
	"slices"

	"dmalloc/internal/lab/history"
)

// Counts says what a workload has done.
type Counts struct {
	Go, HTTP int // answered requests, by kind of client
	Changes  int // answered requests that changed a cell
	Retries  int // attempts after the first
	Repeats  int // answered requests that were sent again, and answered again
	Events   int // events that watchers received

	TimedOut int // attempts at a change that ended at their deadline
	Canceled int // attempts at a change that their client canceled
	Waiters  int // timed-out or canceled attempts that were waiting for a lock
	Denied   int // failed changes whose claim that nothing was changed is checked
}

// Add adds other to c.
func (c *Counts) Add(other Counts) {
	c.Go += other.Go
	c.HTTP += other.HTTP
	c.Changes += other.Changes
	c.Retries += other.Retries
	c.Repeats += other.Repeats
	c.Events += other.Events
	c.TimedOut += other.TimedOut
	c.Canceled += other.Canceled
	c.Waiters += other.Waiters
	c.Denied += other.Denied
}

// Result is the outcome of one workload.
type Result struct {
	Name string
	Counts
	// Tally counts notable events, and answers by the name of the request. A refusal adds ": " and its code to the name.
	Tally map[string]int

	findings  []history.Finding
	histories map[string][]history.Op // by cell
	denied    map[string][]history.Op // likewise; see cell.denied
}

// Report is the outcome of all workloads that have run.
type Report []Result

// tally adds to an entry of Result.Tally.
func (r *run) tally(what string, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tallies[what] += n
}

// report ends all open windows, and collects the results of all workloads.
func (s *Set) report() (all Report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.windows {
		s.end(w)
	}

	for _, r := range s.runs {
		x := Result{
			Name:      r.name,
			Counts:    r.counts,
			Tally:     maps.Clone(r.tallies),
			findings:  slices.Clone(r.findings),
			histories: map[string][]history.Op{},
			denied:    map[string][]history.Op{},
		}
		for _, c := range r.cells {
			x.histories[c.name] = slices.Clone(c.ops)
			x.denied[c.name] = slices.Clone(c.denied)
		}

		httpUnanswered := x.HTTP == 0 && s.cfg.URLs != nil
		idle := x.Go == 0 || httpUnanswered || x.Changes == 0
		if idle && r.slowdown <= 1 { // an expensive workload may send too few requests
			x.findings = append(x.findings, history.Finding{
				Check: history.Idle,
				Text:  "the run proves nothing, because a kind of client got no answer, or nothing was changed",
			})
		}
		all = append(all, x)
	}
	return all
}

// Check checks the histories (WORKLOAD1), and returns all findings.
func (x *Result) Check() []history.Finding {
	found := slices.Clone(x.findings)
	for name, ops := range x.histories {
		if len(found) >= maxFindings {
			break
		}
		if f := checkCell(name, ops, x.denied[name]); f != nil {
			found = append(found, *f)
		}
	}
	return found
}

// begin returns the stamp at which a request begins, and marks the request as pending until recorded is called. Settle, below,
// shortens the histories during a long run. It keeps everything from the start of the oldest pending request.
func (r *run) begin() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.clock.Stamp()
	r.pending = append(r.pending, now)
	return now
}

// recorded tells Settle that the request that began at a time is in the histories.
func (r *run) recorded(began int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = slices.DeleteFunc(r.pending, func(at int64) bool { return at == began })
}

// Settle checks the histories so far, and discards what later checks do not need. A long run calls it every few seconds. Its memory
// then grows only by a few calls for each cell and snapshot.
func (s *Set) Settle(ctx context.Context) {
	for _, r := range s.runs {
		for _, c := range r.cells {
			if ctx.Err() != nil {
				return
			}
			// settled is the beginning of the history, which compact has removed. denied has the calls that were left out of the
			// history because their errors said that nothing was changed.
			settled, denied := r.compact(c)
			if f := checkCell(c.name, settled, denied); f != nil {
				r.mu.Lock()
				r.findings = append(r.findings, *f)
				r.mu.Unlock()
			}
		}
	}

	// Discard the windows that no repeat of a request can still overlap.
	s.mu.Lock()
	defer s.mu.Unlock()
	s.windows = slices.DeleteFunc(s.windows, func(w *window) bool {
		oldestNeeded := s.Now() - 2*longestRepeat - w.skew
		return w.end < int64(oldestNeeded)
	})
}

// compact shortens the history of a cell. It returns the calls that it has removed, which the caller must check, and a copy of
// the cell's denied calls. It returns nothing once the workload has enough findings.
func (r *run) compact(c *cell) (settled, denied []history.Op) {
	r.mu.Lock()
	defer r.mu.Unlock()

	// Keep everything from the start of the oldest request or window that has yet to be recorded.
	before := slices.Min(append([]int64{r.clock.Stamp()}, r.pending...))
	for _, w := range r.windows {
		if _, ok := w.ops[c]; ok && w.end == history.Forever { // an open window adds its operation to the history when it ends
			before = min(before, w.call)
		}
	}

	settled, c.ops = history.Compact(c.ops, before)
	if len(r.findings) >= maxFindings {
		return nil, nil
	}
	return settled, slices.Clone(c.denied)
}
