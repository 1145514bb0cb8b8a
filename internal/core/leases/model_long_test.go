//go:build long

package leases

import (
	"slices"
	"testing"
)

// Every planted bug causes a violation in some order of events.
func TestModelFindsPlantedBugs(t *testing.T) {
	for _, x := range []struct {
		name  string
		flaw  bug
		scene string
	}{
		{"the fence is skipped", fenceSkipped, "a reader and a client"},
		{"an older token is accepted", olderToken, "a writer and the next leader"},
		{"a deposed leader expires", deposedExpires, "a reader and a client"},
		{"a lease outlives the clock of its holder", countsFromReply, "a reader and a client"},
		{"no second look at the clock", noClockRecheck, "a reader and a client"},
		{"a new leader does not wait", newLeaderSkipsWait, "a reader and a client"},
		{"a leader trusts its clock", noDriftMargin, "an upgrade that is shorter"},
		{"a holder forgets a REVOKE", forgetsRevoke, "two upgrades"},
		{"a page is read during a write", readsDuringWrite, "a writer and the next leader"},
		{"a lease is made shorter", shortened, "an upgrade that is shorter"},
		{"a lease is made weaker", weakened, "a downgrade"},
	} {
		t.Run(x.name, func(t *testing.T) {
			i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == x.scene })
			seen := map[string]bool{}
			path := explore(newCluster(x.flaw, &scenarios[i]), seen)
			if path == nil {
				t.Fatalf("not found in %d states", len(seen))
			}
			t.Logf("after %d states and %d steps: %s", len(seen), len(path)-1, path[len(path)-1])
		})
	}
}
