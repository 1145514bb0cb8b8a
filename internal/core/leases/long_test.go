//go:build long

package leases

import (
	"strings"
	"testing"
)

func TestEveryDeeperInterleaving(t *testing.T) {
	all := 0
	for _, s := range scenarios {
		seen := map[string]bool{}
		if path := explore(newCluster(none, &s), seen); path != nil {
			t.Fatalf("%s:\n%s", s.name, strings.Join(path, "\n"))
		}
		t.Logf("%s: %d states", s.name, len(seen))
		all += len(seen)
	}
	if all < 10_000 {
		t.Errorf("only %d states were tried", all)
	}
}
