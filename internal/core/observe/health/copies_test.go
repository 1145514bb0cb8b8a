package health

import (
	"fmt"
	"strings"
	"testing"

	"dmalloc/message"
)

func lacking(v View, m message.MissingCopies, nodes ...int) View {
	for _, n := range ids(nodes...) {
		s := v.Statuses[n]
		s.Missing = append(s.Missing, m)
		v.Statuses[n] = s
	}
	return v
}

// HEALTH7, HEALTH8
func TestMissingCopies(t *testing.T) {
	copying := message.MissingCopies{Items: []string{"snapshot b", "snapshot a"}, Companies: []message.CompanyID{1}, Discard: "snap rm ID"}
	recent, failing, lost, otherPart := copying, copying, copying, copying
	recent.Recent, failing.Error, lost.Error, lost.Lost, otherPart.Companies = true, "disk full", "no source", true, []message.CompanyID{2}
	permanent := lost
	permanent.Discard = ""
	for name, c := range map[string]struct {
		view      View
		verdict   string
		tolerates int
		needed    string // why node 0 is
	}{
		"two copies":          {lacking(healthyView(3), copying, 1), "degraded: node 1 is still copying snapshot b and 1 more", 1, "still copying"},
		"one copy":            {lacking(healthyView(3), copying, 1, 2), "degraded", 0, "still copying"},
		"different parts":     {lacking(lacking(healthyView(3), copying, 1), otherPart, 2), "degraded", 1, "still copying"},
		"new":                 {lacking(healthyView(3), recent, 1), "healthy", 1, ""},
		"new, one copy":       {lacking(healthyView(3), recent, 1, 2), "healthy", 1, "still copying"},
		"failing":             {lacking(healthyView(3), failing, 1), "degraded: node 1 cannot copy", 1, ""},
		"failing, one copy":   {lacking(healthyView(3), failing, 1, 2), "degraded", 0, "disk full"},
		"lost":                {lacking(healthyView(3), lost, 0, 1, 2), "degraded: no complete copy is left of snapshot b and 1 more", 1, ""},
		"lost without remedy": {lacking(healthyView(3), permanent, 0, 1, 2), "healthy", 1, ""},
		"dead, other copy":    {without(lacking(healthyView(3), copying, 1), "dead", 0), "degraded", 0, ""},
		"dead, only copy":     {without(lacking(healthyView(3), copying, 1, 2), "dead", 0), "degraded", 0, "only copy"},
	} {
		r := Evaluate(c.view)
		why, _ := r.Needs(0)
		if !strings.HasPrefix(r.Verdict, c.verdict) || r.Cluster.Tolerates != c.tolerates || !strings.Contains(why, c.needed) || c.needed == "" && why != "" {
			t.Errorf("%s: %s; tolerates %d; needed: %q", name, r.Verdict, r.Cluster.Tolerates, why)
		}
	}
}

func TestOnlyCopyOfAPageToleratesNoFailure(t *testing.T) {
	v := healthyView(3)
	s := v.Statuses[0]
	s.Paging = &message.PagingStatus{Copies: [3]uint64{1: 4096}}
	v.Statuses[0] = s
	if n := Evaluate(v).Cluster.Tolerates; n != 0 {
		t.Errorf("tolerates %d failures", n)
	}
}

func BenchmarkAllSnapshotsMissing(b *testing.B) {
	m := message.MissingCopies{Companies: []message.CompanyID{0, 1, 2, 3}}
	for i := range message.MaxSnapshots {
		m.Items = append(m.Items, fmt.Sprint("snapshot ", i))
	}
	v := lacking(healthyView(3), m, 1)
	for b.Loop() {
		Evaluate(v)
	}
}
