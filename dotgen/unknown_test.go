package dotgen

import (
	"strings"
	"testing"
)

func TestUnknownIsNotEmpty(t *testing.T) {
	s := cluster(5, nil)
	s.Partial, s.Companies[2].Unknown = "only the view of node 0", true
	heap := DrawHeap(Heap{State: s})
	if !strings.Contains(heap, "unknown: no owner is reachable") || !strings.Contains(heap, "those of 1 company are unknown") || strings.Contains(heap, "no allocations") {
		t.Error(heap)
	}
	if !strings.Contains(heap, s.Partial) {
		t.Errorf("the graph does not say whose view it is:\n%s", heap)
	}
}
