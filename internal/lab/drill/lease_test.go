package drill

import (
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
)

func TestClientsTakeLeases(t *testing.T) {
	slow.Skip(t)
	for _, c := range []struct {
		leases      Leasing
		writeBack   bool
		some, alone bool
	}{{AnyLease, false, true, true}, {AnyLease, true, true, true}, {NoLeases, false, false, false}, {NoLeases, true, false, false}} {
		w, cfg := newFakeCluster(5, correct), testConfig()
		cfg.Leases, cfg.WriteBack = c.leases, c.writeBack
		res := runOnFake(t, w, cfg)
		if !res.OK() || (w.modes["r"] > 5) != c.some || (w.modes["w"] > 0) != c.alone || (res.Leases > 20) != c.some || (res.History.Given > 5) != c.some {
			t.Errorf("%+v: %v, %d released\n%s", c, w.modes, res.History.Given, res.Story())
		}
		if said := strings.Contains(res.Story(), "writes cached"); said != (c.some && c.writeBack) {
			t.Errorf("%+v:\n%s", c, res.Story())
		}
	}
}
