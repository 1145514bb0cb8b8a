package drill

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

const (
	// idleDuration is how long a healthy cluster must stay unchanged before the remaining allocations count as leaked.
	idleDuration = 8 * time.Second
	// idlePolls is how many consecutive polls must agree, so that time in which the machine was stalled proves nothing.
	idlePolls = 40
)

// idleDetector tells checkLeaks (final.go) when to stop waiting for the remaining allocations to disappear: once the cluster has
// not changed for idleDuration. It can only make a drill fail sooner, because checkLeaks tests for success first. The detector
// is correct if all pending work has a visible effect within idleDuration, which holds for these reasons:
//
//   - No client has a call in flight: all have stopped, and each call has returned or timed out.
//   - A node rejects a request or appends it to the log within 3 s, and a healthy company with a stable leader applies its
//     log within a few round trips.
//   - A company's leader finishes the allocations that an interrupted transaction left in the state reserved or freeing. Twice a
//     second it looks for those older than 2 s, and it gives each attempt a second, so each gets several attempts. A success
//     changes the used bytes, which restarts the detector's timer.
//   - checkLeaks itself frees the allocations of unanswered mallocs at each poll.
//
// A new leader starts to count those 2 s again, and a returning owner may bring new state. So both restart the detector's timer,
// as does a failed poll.
type idleDetector struct {
	seen  string    // the fingerprint of the last poll: a text with the leaders, terms, used bytes and allocations
	begin time.Time // when that fingerprint first appeared
	polls int       // consecutive polls with that fingerprint
}

// observe records a poll, and reports whether the cluster has been unchanged for long enough.
func (s *idleDetector) observe(
	now time.Time, pollSucceeded bool, companies []client.Company, table []message.Allocation,
) bool {
	if !pollSucceeded || unhealthyReason(companies) != "" {
		*s = idleDetector{}
		return false
	}

	seen := fingerprint(companies, table)
	if s.polls == 0 || seen != s.seen {
		*s = idleDetector{seen: seen, begin: now}
	}
	s.polls++
	return s.polls >= idlePolls && now.Sub(s.begin) >= idleDuration
}

// fingerprint returns a string that changes whenever pending work finishes.
func fingerprint(companies []client.Company, table []message.Allocation) string {
	var b []byte
	for _, c := range companies {
		b = fmt.Appendf(b, "%d %d %d %d\n", c.ID, *c.Leader, c.Term, c.Used)
	}
	rows := slices.Clone(table)
	slices.SortFunc(rows, func(a, b message.Allocation) int { return cmp.Compare(a.Address, b.Address) })
	for _, a := range rows {
		b = fmt.Appendf(b, "%d %d %d\n", a.Address, a.Size, a.State)
	}
	return string(b)
}
