package lessor

import (
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/programs/coherence"
	"dmalloc/message"
)

// recallWaiter is a request that waits for units (groups of pages) which are lent to programs. The leader lists those units in
// its responses to the members' RENEW requests. The mapping's home then saves or returns them, and the request is retried.
//
//	Do ──Leased──▶ waitForRecall ──RENEW response──▶ home ──MapSave, MapReturn──▶ retry
//
// advance moves a waiter through three states. Its units stay recalled in all of them:
//
//	waiting   neither flag is set; it is retried once all of its recalls are met
//	proposed  a retry is in flight; if that is refused for further units, it is waiting again
//	answered  the client has its reply; after a timeout it stays for recallLinger, so that the client's retry finds the units free
type recallWaiter struct {
	*waiter
	needs []*message.Message // every refusal so far; the units of all stay recalled, because the request needs them together
	// deadline is when the client gets the refusal or, once answered is set, when the waiter is removed. It hides waiter.deadline.
	deadline time.Time
	// version is 0 unless the request needs a mapping closed. permanentError then gives that mapping a new version, and stores it
	// here. A member that knows this version has listed its programs after the request arrived.
	version  uint64
	proposed bool // see the states above
	answered bool
}

const (
	recallWaitTimeout = 2 * time.Second // how long a request waits for a recall; then its client retries
	recallLinger      = time.Second     // how long the units stay recalled for that retry
	maxRecallWaiters  = 1 << 12         // per company
)

// isMapping reports whether a refusal's leases describe a mapping.
func isMapping(leases []message.Lease) bool { return len(leases) == 1 && leases[0].Mapped }

// waitForRecall makes a request wait for the units that its refusal names.
func (s *mappingManager) waitForRecall(w *waiter) {
	full := false
	s.update(w.replica.ID, func(t *companyMappings) {
		full = len(t.waiting) >= maxRecallWaiters
		if full {
			return
		}
		need := *w.refusal
		t.waiting = append(t.waiting, &recallWaiter{
			waiter:   w,
			needs:    []*message.Message{&need},
			deadline: time.Now().Add(recallWaitTimeout),
		})
	})
	if full {
		w.reply(w.refusal)
	}
}

// forEachRecall calls f with what a request needs from each mapping. It derives that from the request's refusals. In a refusal,
// Address and Size are the range that the request needs. Value is the strongest loan (the members' right to read or write the
// units) that the request tolerates there, or company.Closing if the whole mapping must be closed.
func (t *companyMappings) forEachRecall(w *recallWaiter, f func(l *mappingState, r message.Recall)) {
	for _, a := range w.needs {
		for _, l := range t.mappings {
			switch first, end := l.UnitsOf(a.Address, a.Size); {
			case first == end: // the range is outside this mapping
			case a.Value == company.Closing:
				f(l, message.Recall{Close: true})
			case company.Needs(w.request.Op, l.Mapping): // false only for a snapshot, which omits scratch mappings
				f(l, message.Recall{First: first, End: end, Loan: message.Loan(a.Value)})
			}
		}
	}
}

// updateRecalls rebuilds each mapping's recalls from the waiting requests. The caller holds s.mu.
func (s *mappingManager) updateRecalls(t *companyMappings) {
	next := map[*mappingState][]message.Recall{}
	for _, w := range t.waiting {
		t.forEachRecall(w, func(l *mappingState, r message.Recall) {
			if !slices.Contains(next[l], r) {
				next[l] = append(next[l], r)
			}
		})
	}
	for _, l := range t.mappings {
		if l.Unlinked != "" { // no program can open it by name any more, so ask the members to close it when their programs end
			next[l] = append(next[l], message.Recall{Close: true, Free: true})
		}
		if !slices.Equal(l.recalls, next[l]) { // a new version ends the members' long polls
			s.lastVersion++
			l.recalls, l.version = next[l], s.lastVersion
		}
	}
}

// advance retries or refuses a waiting request if either is due, and reports whether the waiter can be removed. The caller
// holds s.mu.
func (s *mappingManager) advance(t *companyMappings, w *recallWaiter, leads bool, now time.Time, todo *deferred) bool {
	if w.proposed || w.answered { // nothing to decide; an answered waiter is removed at its deadline
		return w.answered && !now.Before(w.deadline)
	}

	// Find out whether all of the request's recalls are met, or one of them never can be.
	var hopeless *message.Error
	met := true
	t.forEachRecall(w, func(l *mappingState, r message.Recall) {
		met = met && coherence.RecallSatisfied(l.Mapping, r)
		if hopeless == nil {
			hopeless = s.permanentError(w, l, r, now)
		}
	})

	switch {
	case !leads || !now.Before(w.deadline): // refuse it, but keep its units recalled for the client's retry
		w.answered = true
		w.deadline = now.Add(recallLinger)
		todo.reply(w.reply, w.refusal)
	case hopeless != nil:
		todo.reply(w.reply, w.request.Fail(hopeless))
		return true
	case met:
		w.proposed = true
		*todo = append(*todo, func() { s.retry(w) })
	}
	return false
}

// permanentError returns the reason why a recall cannot succeed: pages are lost, or programs still map the memory. It returns nil
// if waiting may help. For a recall that closes the mapping, its first call also asks the members for new lists of programs.
func (s *mappingManager) permanentError(
	w *recallWaiter,
	l *mappingState,
	r message.Recall,
	now time.Time,
) *message.Error {
	lost := l.lost
	if !l.Attended() { // no member is present, so the units that were not saved are lost
		lost = coherence.Unsaved(l.Mapping)
	}
	if i := slices.IndexFunc(lost, func(u int) bool { return r.First <= u && u < r.End }); i >= 0 {
		name := s.host.Directory().NameOf(l.Address)
		firstPage := lost[i] * l.UnitPages()
		return coherence.LostPageError(l.Mapping, name, firstPage, now.UnixMilli())
	}

	if !r.Close {
		return nil
	}

	// The mapping cannot be closed while a program uses it, but the members' lists of programs may be out of date. A new version
	// ends their long polls, so they send new lists.
	if w.version == 0 {
		s.lastVersion++
		w.version, l.version = s.lastVersion, s.lastVersion
	}

	for _, member := range l.Members {
		x := l.members[member.Node] // nil if the member has left
		// A version above l.version is from another leader, and says nothing about the age of the list.
		listedSinceRequest := x != nil && w.version <= x.version && x.version <= l.version
		if listedSinceRequest && len(x.programs) > 0 {
			return message.Errorf(message.InUse,
				"the memory at %s is mapped by %s on node %s; nothing was changed; stop those programs first",
				l.Address, strings.Join(x.programs, ", "), member.Node)
		}
	}
	return nil
}

// retry submits a request again after its recalls are met.
func (s *mappingManager) retry(w *recallWaiter) {
	// then handles the reply. advance sees the flags that it sets.
	then := func(a *message.Message) {
		more := a.Status == message.Leased && isMapping(decodeLeases(a)) // the request needs further units
		need := *a
		s.update(w.replica.ID, func(*companyMappings) {
			w.proposed = false
			if more {
				w.refusal = a
				w.needs = append(w.needs, &need)
			} else {
				w.answered = true
				w.deadline = time.Time{} // so that the next step removes the waiter
			}
		})
		if !more {
			s.lessor.handleResponse(w.replica, w.request, w.arrived, a, w.reply)
		}
	}
	if late := s.host.RejectLate(w.request, w.arrived); late != nil {
		then(late)
		return
	}
	s.lessor.submit(w.replica, w.request, then)
}
