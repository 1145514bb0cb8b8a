package workload

import (
	"slices"
	"time"

	"dmalloc/internal/lab/history"
)

// Counts says what a workload has done.
type Counts struct {
	Go, HTTP int // answered requests, by kind of client
	Changes  int // of them, those that changed a cell
	Retries  int // attempts after the first
	Repeats  int // answered requests that were sent again, and answered again
	Events   int // that watchers received
}

// Add adds other to c.
func (c *Counts) Add(other Counts) {
	*c = Counts{c.Go + other.Go, c.HTTP + other.HTTP, c.Changes + other.Changes, c.Retries + other.Retries, c.Repeats + other.Repeats, c.Events + other.Events}
}

// Result is the outcome of one workload.
type Result struct {
	Name string
	Counts
	findings  []history.Finding
	histories map[string][]history.Op // by cell
}

// Report is the outcome of all workloads that have run.
type Report []Result

func (s *Set) report() (all Report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.runs {
		x := Result{Name: r.name, Counts: r.counts, findings: slices.Clone(r.findings), histories: map[string][]history.Op{}}
		for _, c := range r.cells {
			ops := slices.Clone(c.ops)
			for _, w := range s.windows {
				if do, ok := w.ops[c]; ok {
					ops = append(ops, history.Op{Do: do, Call: w.call, Return: w.end})
				}
			}
			x.histories[c.name] = ops
		}
		all = append(all, x)
	}
	return all
}

// Check checks the histories (WORKLOAD1), each within a limit, and returns all that is wrong. The limit needs the real clock, so a
// test calls Check outside its bubble.
func (x *Result) Check(limit time.Duration) []history.Finding {
	found := slices.Clone(x.findings)
	if x.Go == 0 || x.HTTP == 0 || x.Changes == 0 {
		found = append(found, history.Finding{Check: history.Idle, Text: "the run proves nothing, because a kind of client got no answer, or nothing was changed"})
	}
	for name, ops := range x.histories {
		if len(found) >= maxFindings {
			break
		}
		if f := history.CheckObject(name, ops, limit); f != nil {
			found = append(found, *f)
		}
	}
	return found
}
