package rebalance

import (
	"testing"
	"time"

	"dmalloc/internal/core/tables/balance"
)

// REBALANCE4
func TestRefusals(t *testing.T) {
	r, now := refusals{}, time.Unix(1, 0)
	check := func(what string, stored uint64, want bool) {
		t.Helper()
		loads := []balance.Load{{Company: 1, Capacity: 1000}, {Company: 2, Stored: stored, Capacity: 1000}}
		if r.mark(now, loads); loads[0].Refuses || loads[1].Refuses != want {
			t.Errorf("%s: %+v, want Refuses to be false and %v", what, loads, want)
		}
	}
	planned := balance.Load{Company: 2, Stored: 500, Capacity: 1000}
	r.add(now, planned)
	check("emptied before the next review", 0, false)

	r.add(now, planned)
	check("just refused", 500, true)
	check("a little less data", 490, true)
	check("more data", 700, true)
	check("much less data than at the peak", 600, false)
	check("more data, but no new refusal", 700, false)

	r.add(now, planned)
	check("refused again", 500, true)
	now = now.Add(refusalTTL)
	check("much later", 500, false)
}
