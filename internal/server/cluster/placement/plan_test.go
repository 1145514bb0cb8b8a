package placement

import (
	"testing"
	"time"

	"dmalloc/message"
)

// A membership change is stuck once it has lasted for stuckAfter. One that is superseded or finishes is not.
func TestStuckChanges(t *testing.T) {
	d := &message.Directory{Companies: []message.Company{{ID: 0}, {ID: 1, Owners: []message.Owner{{Replica: 1}, {Replica: 2, Joining: true}}}}}
	s, now := membershipChanges{}, time.Unix(1000, 0)
	check := func(after time.Duration, want bool) {
		t.Helper()
		now = now.Add(after)
		if is := s.stuck(d, now); is(1) != want || is(0) {
			t.Errorf("company 1 is stuck: %v, company 0: %v; want %v and false", is(1), is(0), want)
		}
	}
	check(0, false)
	check(stuckAfter-1, false)
	check(1, true)
	d.Companies[1].Owners[1] = message.Owner{Replica: 3, Joining: true}
	check(0, false)
	check(stuckAfter, true)
	d.Companies[1].Owners[1].Joining = false
	check(1, false)
}
