package health

import (
	"slices"
	"testing"

	"dmalloc/message"
)

func TestShardsWithoutQuorumAgreeWithTheReport(t *testing.T) {
	for _, acks := range []string{"majority", "all"} {
		for _, dead := range [][]int{{}, {1}, {1, 2}, {0, 1, 2, 3}} {
			v := without(healthyView(5), "dead", dead...)
			v.Directory.Settings.Acks = acks
			down := func(n message.NodeID) bool { return slices.Contains(dead, int(n)) }

			want := Evaluate(v).Registers.Unavailable
			if got := ShardsWithoutQuorum(v.Directory, down); got != want {
				t.Errorf("acks %s, without nodes %v: %d shards have no quorum, want %d", acks, dead, got, want)
			}
		}
	}
}
