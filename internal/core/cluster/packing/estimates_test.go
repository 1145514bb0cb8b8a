package packing

import (
	"strings"
	"testing"
	"time"

	"dmalloc/message"
)

const mib = 1 << 20

// fill allocates blocks of 4 MiB until none fits, and returns their companies.
func fill(e *Estimates, g Grouping) string {
	var order strings.Builder
	for {
		id, ok := e.Choose(g, 4*mib, nil, time.Time{})
		if !ok {
			return order.String()
		}
		e.Took(id, 4*mib)
		order.WriteString(id.String())
	}
}

func TestOrderOfFilling(t *testing.T) {
	for _, c := range []struct {
		name           string
		nodes, widened int
		packed         bool
		want           string // each company has 16 MiB
	}{
		{"not packed", 3, 0, false, "123123123123"},
		{"packed, and the headroom last", 3, 0, true, "111222333123"},
		{"two in use", 3, 1, true, "121213323123"},
		{"different owners", 4, 0, true, "1234123412341234"},
	} {
		d := plan(c.nodes, c.nodes, c.packed)
		d.Widened = c.widened
		var e Estimates
		e.Learn(d)
		if got := fill(&e, ByHosts); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// Either grouping allocates the whole heap (PACKING2).
func TestOrderOfFillingOnOneHost(t *testing.T) {
	for g, want := range map[Grouping]string{ByHosts: "1112223334441234", ByOwners: "1234123412341234"} {
		var e Estimates
		e.Learn(planOn("a a a a"))
		if got := fill(&e, g); got != want {
			t.Errorf("grouping %d: got %s, want %s", g, got, want)
		}
	}
}

func TestChoose(t *testing.T) {
	now := time.Unix(100, 0)
	for _, c := range []struct {
		name    string
		prepare func(*Estimates)
		size    uint64
		want    message.CompanyID
	}{
		{"others have filled the first", func(e *Estimates) { e.Report(1, 3*mib) }, 1, 2},
		{"others have freed what this client allocated", func(e *Estimates) { e.Took(1, 15*mib); e.Report(1, 16*mib) }, 1, 1},
		{"this client frees what others allocated", func(e *Estimates) { e.Report(1, mib); e.Gave(1, 8*mib) }, 1, 1},
		{"a report does not rule a company out", func(e *Estimates) { e.Report(1, 1); e.Set(2, 0); e.Set(3, 0) }, 16 * mib, 1}, // PACKING2
		{"too large to leave headroom anywhere", func(e *Estimates) { e.Took(1, mib) }, 13 * mib, 2},
		{"the first has no majority", func(e *Estimates) { e.Avoid(1, now) }, 1, 2},
		{"it had none a while ago", func(e *Estimates) { e.Avoid(1, now.Add(-avoidFor)) }, 1, 1},
		{"only a company without headroom has a majority", func(e *Estimates) { e.Avoid(1, now); e.Avoid(2, now); e.Set(3, mib) }, 1, 3},
		{"a keyed request ignores reports", func(e *Estimates) { e.Repeatable = true; e.Report(1, 1); e.Report(2, 64*mib) }, 1, 1},
	} {
		var e Estimates
		e.Learn(plan(3, 3, true))
		c.prepare(&e)
		if got, _ := e.Choose(ByHosts, c.size, nil, now); got != c.want {
			t.Errorf("%s: got company %s, want %s", c.name, got, c.want)
		}
	}
}
