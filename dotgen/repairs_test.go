package dotgen

import (
	"strings"
	"testing"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

func TestGraphsShowARepair(t *testing.T) {
	s := cluster(3, nil)
	s.Companies[1].Owners[1].Mark = picture.Damaged
	s.Repairs = []health.Repair{
		health.DescribeRepair(2, message.Repair{Company: 1, What: "a page", FoundMS: 1, Stage: message.Reloaded}),
		health.DescribeRepair(1, message.Repair{Company: 1, What: "<B>keys", FoundMS: 2, Stage: message.Reloading}),
	}

	for name, graph := range map[string]string{"cluster": DrawCluster(s), "heap": DrawHeap(Heap{State: s})} {
		for _, want := range []string{"node 1 found damage", "&lt;B&gt;keys", "damaged"} {
			if !strings.Contains(graph, want) {
				t.Errorf("the graph of the %s lacks %q", name, want)
			}
		}
	}
}
