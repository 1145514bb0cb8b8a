package dotgen

import (
	"testing"

	"dmalloc/internal/testing/allocs"
)

// hot is the pictures that a page shows again and again.
func hot(testing.TB) []allocs.Operation {
	s := cluster(20, map[int]string{3: "dead"})
	few, many := filled(&s, 25), filled(&s, 1000)
	return []allocs.Operation{
		{Name: "25 allocations", MaxAllocs: 3080, Do: func() { DrawHeap(Heap{State: s, Maps: few}) }},
		{Name: "1000 allocations", MaxAllocs: 7960, Do: func() { DrawHeap(Heap{State: s, Maps: many}) }},
		{Name: "20 nodes", MaxAllocs: 1340, Do: func() { DrawCluster(s) }},
	}
}

func BenchmarkHot(b *testing.B) { allocs.Bench(b, hot(b)...) }
