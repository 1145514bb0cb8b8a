package admin

import (
	"testing"

	"dmalloc/message"
)

// In a large cluster, the batches cover every company.
func TestOccupancyRoundRobin(t *testing.T) {
	var all []companyLeader
	for c := range message.CompanyID(3*occupancyBatch + 5) {
		all = append(all, companyLeader{company: c + 1})
	}
	seen, last := map[message.CompanyID]bool{}, message.CompanyID(0)
	for range 4 {
		var some []companyLeader
		some, last = nextBatch(all, last)
		for _, l := range some {
			seen[l.company] = true
		}
		if len(some) != occupancyBatch {
			t.Errorf("%d at once", len(some))
		}
	}
	if len(seen) != len(all) {
		t.Errorf("%d of %d companies were looked at", len(seen), len(all))
	}
	if some, last := nextBatch(nil, 7); len(some) != 0 || last != 0 {
		t.Errorf("%v, %d", some, last)
	}
}
