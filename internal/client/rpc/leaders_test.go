package rpc

import (
	"sync"
	"testing"

	"dmalloc/message"
)

// Of concurrent updates the one with the greatest term wins, and Forget drops only the node that it names.
func TestLeaderCacheKeepsTheGreatestTerm(t *testing.T) {
	var all LeaderCache
	var wg sync.WaitGroup
	for g := range uint64(4) {
		wg.Go(func() {
			for term := g; term <= 1000; term += 4 {
				all.Learn(1, message.NodeID(term%7), term)
			}
		})
	}
	wg.Wait()
	want := Leader{1000 % 7, 1000}
	if got, ok := all.Get(1); !ok || got != want {
		t.Fatalf("%+v, want %+v", got, want)
	}
	all.Forget(1, want.Node+1)
	if got, _ := all.Get(1); got != want {
		t.Errorf("forgotten with another node: %+v", got)
	}
	all.Learn(1, want.Node+1, want.Term)
	if got, _ := all.Get(1); got.Node != want.Node+1 {
		t.Errorf("of the same term what was heard last counts: %+v", got)
	}
	all.Forget(1, want.Node+1)
	if got, ok := all.Get(1); ok {
		t.Errorf("%+v was to be forgotten", got)
	}
	all.Learn(message.MaxCompany+1, 1, 1)
	all.Forget(message.MaxCompany+1, 1)
	if _, ok := all.Get(message.MaxCompany + 1); ok {
		t.Error("there is no such company")
	}
}
