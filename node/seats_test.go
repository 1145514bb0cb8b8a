package node

import (
	"testing"
	"time"

	"dmalloc/message"
)

// A change that lasts is stuck; one that makes way for another, or ends, is not.
func TestStuckChanges(t *testing.T) {
	d := &message.Directory{Companies: []message.Company{{ID: 0}, {ID: 1, Owners: []message.Owner{{Replica: 1}, {Replica: 2, Joining: true}}}}}
	s, now := changes{}, time.Unix(1000, 0)
	look := func(after time.Duration, want bool) {
		t.Helper()
		now = now.Add(after)
		if is := s.stuck(d, now); is(1) != want || is(0) {
			t.Errorf("company 1 is stuck: %v, company 0: %v", is(1), is(0))
		}
	}
	look(0, false)
	look(stuckAfter-1, false)
	look(1, true)
	d.Companies[1].Owners[1] = message.Owner{Replica: 3, Joining: true}
	look(0, false)
	look(stuckAfter, true)
	d.Companies[1].Owners[1].Joining = false
	look(1, false)
}
