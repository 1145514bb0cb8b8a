package health

import (
	"strings"
	"testing"

	"dmalloc/message"
)

func TestWarningAfterRemoval(t *testing.T) {
	for _, c := range []struct {
		name                       string
		created, replicas, remains int
		want                       string
	}{
		{"three to two", 3, 3, 2, "nodes were removed, so each company has 2 owners instead of 3 and tolerates no node failure; add a node"},
		{"three to one", 3, 3, 1, "nodes were removed, so each company has 1 owner instead of 3 and tolerates no node failure; add a node"},
		{"five to four", 5, 5, 4, "nodes were removed, so each company has 4 owners instead of 5 and tolerates only 1 node failure; add a node"},
		{"enough remain", 5, 3, 3, ""},
		{"created with one", 1, 3, 1, ""},
		{"created with two, and one replaced", 2, 3, 2, ""},
	} {
		v := healthyView(c.remains)
		d := v.Directory
		d.Settings.Nodes, d.Settings.Replicas = c.created, c.replicas
		for len(d.Nodes) < max(c.created, c.remains+1) {
			d.Nodes = append(d.Nodes, message.Node{ID: message.NodeID(len(d.Nodes)), Gone: true})
		}
		r := Evaluate(v)
		if got := strings.Join(r.Warnings, "\n"); r.State != Healthy || got != c.want {
			t.Errorf("%s: %s, with warnings %q; want %q", c.name, r.Verdict, got, c.want)
		}
	}
}
