package owner

import (
	"math"
	"testing"
	"testing/synctest"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// Host.Status reports the index of each replica's last membership change. Its cost is linear in the number of replicas, which
// matters because many nodes poll each other while owners change.
func TestHostStatusIsLinearAndReportsConfigChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const few, many, each = 2, 24, 5 // each: allocations per replica
		cfg := singleNodeConfig(memdir.New(t))
		cfg.Settings.Tick = 100 // reduces background activity
		h, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer h.Close()
		start := func(from, to message.CompanyID) {
			for id := from; id <= to; id++ {
				assignment := Assignment{Company: id, Replica: 1, Voting: true, Founders: []message.Founder{{Node: 0, Replica: 1}}}
				if _, err := h.Start(assignment, &seqMachine{}); err != nil {
					t.Fatal(err)
				}
			}
		}
		cost := func() float64 {
			least := math.Inf(1) // take the minimum, because other goroutines also allocate
			for range 100 {
				least = min(least, testing.AllocsPerRun(5, func() { h.Status() }))
			}
			return least
		}
		start(1, few)
		before := cost()
		start(few+1, many)
		if now := cost(); now-before > each*(many-few) {
			t.Errorf("what %d replicas know takes %v allocations, what %d do %v", few, before, many, now)
		}
		r := h.Replica(few)
		awaitCaughtUp(t, r)
		_, order, err := r.Members(testContext(t), &message.Directory{})
		if err != nil {
			t.Fatal(err)
		}
		all := h.Status()
		if s := all[few-1]; len(all) != many || s.Company != few || s.Replica != 1 || order == 0 || s.Members != order {
			t.Errorf("%d replicas; company %d says that its members changed last at %d, and that was at %d", len(all), s.Company, s.Members, order)
		}
	})
}

func TestParseTarget(t *testing.T) {
	n, i, ok := parseTarget("00ff", target("00ff", 12, 3))
	if !ok || n != 12 || i != 3 {
		t.Errorf("%v %v %v", n, i, ok)
	}
	for _, s := range []string{"", "c00ff-n1", "c00ff-n1-i", "c00fe-n1-i0", "c00ff-n01-i0", "c00ff-n1-i0x", "c00ff-n99999-i0", "127.0.0.1:1"} {
		if _, _, ok := parseTarget("00ff", s); ok {
			t.Errorf("%q is taken for a target", s)
		}
	}
}
