package lessor

import (
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/grant"
	"dmalloc/message"
)

// recaller is a request that waits for units which are lent to programs.
//
//	Do ──Leased──▶ park ──answer to RENEW──▶ home ──MapSave, MapReturn──▶ Do again
type recaller struct {
	*waiter
	needs    []*message.Message // its refusals. The units of all stay recalled, because it needs them at the same time
	until    time.Time
	turn     uint64 // members that know it have listed their programs since the request came; 0: they were not asked
	proposed bool
	answered bool
}

const (
	recallPatience = 2 * time.Second // for which a request waits here; its client asks again
	recallLingers  = time.Second     // and finds its units still recalled
	mostRecallers  = 1 << 12         // of a company
)

// isLent says whether the leases of a refusal are a mapping.
func isLent(leases []message.Lease) bool { return len(leases) == 1 && leases[0].Mapped }

// park lets a request wait for what its answer names.
func (s *lender) park(w *waiter) {
	full := false
	s.with(w.r.ID, func(t *lending) {
		if full = len(t.waiting) >= mostRecallers; !full {
			need := *w.answer
			t.waiting = append(t.waiting, &recaller{waiter: w, needs: []*message.Message{&need}, until: time.Now().Add(recallPatience)})
		}
	})
	if full {
		w.reply(w.answer)
	}
}

// recalls calls f with what a request needs of each mapping.
func (t *lending) recalls(w *recaller, f func(l *loan, r message.Recall)) {
	for _, a := range w.needs {
		for _, l := range t.loans {
			switch first, end := l.UnitsOf(a.Address, a.Size); {
			case first == end:
			case a.Value == company.Closing:
				f(l, message.Recall{Close: true})
			default:
				f(l, message.Recall{First: first, End: end, Loan: message.Loan(a.Value)})
			}
		}
	}
}

// gather makes each mapping's list of recalls. s.mu is held.
func (s *lender) gather(t *lending) {
	next := map[*loan][]message.Recall{}
	for _, w := range t.waiting {
		t.recalls(w, func(l *loan, r message.Recall) {
			if !slices.Contains(next[l], r) {
				next[l] = append(next[l], r)
			}
		})
	}
	for _, l := range t.loans {
		if !slices.Equal(l.recalls, next[l]) {
			s.turn++
			l.recalls, l.turn = next[l], s.turn
		}
	}
}

// serve lets a request go on, or refuses it, if its time has come. True means that it needs nothing any more. s.mu is held.
func (s *lender) serve(t *lending, w *recaller, leads bool, now time.Time, todo *later) bool {
	if w.proposed || w.answered {
		return w.answered && !now.Before(w.until)
	}
	var hopeless *message.Error
	met := true
	t.recalls(w, func(l *loan, r message.Recall) {
		if met = met && grant.Met(l.Mapping, r); hopeless == nil {
			hopeless = s.hopeless(w, l, r, now)
		}
	})
	switch {
	case !leads || !now.Before(w.until):
		w.answered, w.until = true, now.Add(recallLingers)
		todo.reply(w.reply, w.answer)
	case hopeless != nil:
		todo.reply(w.reply, w.m.Fail(hopeless))
		return true
	case met:
		w.proposed = true
		*todo = append(*todo, func() { s.again(w) })
	}
	return false
}

// hopeless says why waiting for a recall is of no use, nil if it is.
func (s *lender) hopeless(w *recaller, l *loan, r message.Recall, now time.Time) *message.Error {
	lost := l.lost
	if !l.Attended() {
		lost = grant.Unsaved(l.Mapping)
	}
	if i := slices.IndexFunc(lost, func(u int) bool { return r.First <= u && u < r.End }); i >= 0 {
		return grant.Loss(l.Mapping, s.host.Directory().NameOf(l.Address), lost[i]*l.UnitPages(), now.UnixMilli())
	}
	if !r.Close {
		return nil
	}
	if w.turn == 0 {
		s.turn++
		w.turn, l.turn = s.turn, s.turn
	}
	for _, who := range l.Members {
		if x := l.members[who.Node]; x != nil && w.turn <= x.turn && x.turn <= l.turn && len(x.programs) > 0 {
			return message.Errorf(message.InUse, "the memory at %s is mapped by %s on node %s; nothing was done, end its programs first", l.Address, strings.Join(x.programs, ", "), who.Node)
		}
	}
	return nil
}

// again proposes once more what has waited.
func (s *lender) again(w *recaller) {
	then := func(a *message.Message) {
		more, need := a.Status == message.Leased && isLent(leasesOf(a)), *a
		s.with(w.r.ID, func(*lending) {
			if w.proposed = false; more {
				w.answer, w.needs = a, append(w.needs, &need)
			} else {
				w.answered, w.until = true, time.Time{}
			}
		})
		if !more {
			s.lessor.answered(w.r, w.m, w.since, a, w.reply)
		}
	}
	if late := s.host.RejectLate(w.m, w.since); late != nil {
		then(late)
		return
	}
	s.lessor.propose(w.r, w.m, then)
}
