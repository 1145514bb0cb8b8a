package quorum

import (
	"fmt"
	"testing"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// Among many nodes, two can share a shard although an older client thinks that its backup can do without both.
func TestListingSuffices(t *testing.T) {
	for nodes, want := range map[int]bool{6: true, 18: true, 60: false} {
		seen := ring.Plan(message.Settings{Nodes: nodes}, nil).Registers
		actual := seen
		for n := range nodes {
			actual.Sites = append(actual.Sites, message.Site{Host: fmt.Sprint(n % 3)})
		}
		if got := listingSuffices(seen, ring.Place(actual)); got != want {
			t.Errorf("%d nodes: %v", nodes, got)
		}
	}
}
