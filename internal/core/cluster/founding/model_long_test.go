//go:build long

package founding

import (
	"testing"
)

func TestLostDisksYieldNoSecondCluster(t *testing.T) {
	rejoined := 0
	for seed := range uint64(seeds) {
		w := newWorld(2 + int(seed%4))
		if err := w.disturb(seed, true); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		before := w.members()
		if err := w.settle(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for cluster, n := range before {
			if 2*n > len(w.peers) && n < len(w.peers) {
				if rejoined++; w.members()[cluster] != len(w.peers) {
					t.Fatalf("seed %d: a majority survived, but not all hosts rejoined: %v", seed, w.members())
				}
			}
		}
	}
	if rejoined < seeds/50 {
		t.Errorf("only %d histories had a node rejoin", rejoined)
	}
}
