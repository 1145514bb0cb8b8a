package drill

import (
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// Only consecutive polls of a healthy, unchanged cluster count, and only if they span enough time.
func TestIdleDetector(t *testing.T) {
	leader, other := message.NodeID(1), message.NodeID(2)
	company := func(used, term uint64, leader *message.NodeID, alive int) []client.Company {
		return []client.Company{{ID: 1, Used: used, Term: term, Leader: leader, Alive: alive, Owners: []message.NodeID{0, 1, 2}}}
	}
	whole := company(8, 3, &leader, 3)
	rows := []message.Allocation{{Address: 4096, Size: 8, State: message.Allocated}}
	step := idleDuration / idlePolls * 2
	for name, at := range map[string]func(s *idleDetector, now time.Time) bool{
		"undisturbed":   func(s *idleDetector, now time.Time) bool { return s.observe(now, true, whole, rows) },
		"a failed poll": func(s *idleDetector, now time.Time) bool { return s.observe(now, false, nil, nil) },
		"an owner is away": func(s *idleDetector, now time.Time) bool {
			return s.observe(now, true, company(8, 3, &leader, 2), rows)
		},
		"no leader":      func(s *idleDetector, now time.Time) bool { return s.observe(now, true, company(8, 3, nil, 3), rows) },
		"another leader": func(s *idleDetector, now time.Time) bool { return s.observe(now, true, company(8, 3, &other, 3), rows) },
		"another term": func(s *idleDetector, now time.Time) bool {
			return s.observe(now, true, company(8, 4, &leader, 3), rows)
		},
		"bytes freed": func(s *idleDetector, now time.Time) bool {
			return s.observe(now, true, company(0, 3, &leader, 3), rows)
		},
		"a row that is gone": func(s *idleDetector, now time.Time) bool { return s.observe(now, true, whole, nil) },
		"another state": func(s *idleDetector, now time.Time) bool {
			return s.observe(now, true, whole, []message.Allocation{{Address: 4096, Size: 8, State: message.Freeing}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			var s idleDetector
			now := time.Now()
			polls := 0
			for range idlePolls - 1 { // the next to last poll is the disturbed one
				polls++
				now = now.Add(step)
				if polls == idlePolls-2 {
					if at(&s, now) {
						t.Fatal("idle too early")
					}
				} else if s.observe(now, true, whole, rows) {
					t.Fatal("idle too early")
				}
			}
			over := s.observe(now.Add(step), true, whole, rows)
			if undisturbed := name == "undisturbed"; over != undisturbed {
				t.Errorf("idle after %d polls: %v", polls+1, over)
			}
		})
	}
	var s idleDetector
	now := time.Now()
	for range 10 * idlePolls { // many polls at the same instant are not enough
		if s.observe(now, true, whole, rows) {
			t.Fatal("idle although no time has passed")
		}
	}
	if !s.observe(now.Add(idleDuration), true, whole, rows) {
		t.Error("not idle after idleDuration")
	}
}
