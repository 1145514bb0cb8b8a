//go:build planted

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/internal/lab/drill"
	"dmalloc/internal/lab/history"
)

// plant is a bug of the planted build, and a drill in which it shows.
type plant struct {
	bug     string
	cluster string // options of up
	before  string // commands
	options string // of drill
}

// A drill of real processes is a random search, so each of these plans creates the conditions for its bug many times, with clients active
// each time. Bugs that a drill need not find are covered by deterministic tests in their packages: register, company, transport, quorum and
// sim. A sync that replies early and an unfenced flush fail in sim at once, but in drills only by luck. matrixPlants has the bugs that the
// matrix finds faster.
func plants() []plant {
	return []plant{
		// A write reaches the fast disk long before the others. A read that includes that replica sees it, and a later read of the other two does
		// not. Heap writes wait for the slow disks, so this takes many clients.
		{"no-write-back", "-n 3", "", "--replay disks.txt --clients 64 --leases off"},
		// Reading another node's buffered write revokes its lease, and shows that the write was lost.
		{"revoke-drops", "-n 4 --write-back", "", "--replay deaths.txt --clients 12"},
		// Operations that started before the move keep using the old replicas, while later ones use the new replicas.
		{"no-fence", "-n 4 --register-replicas 2", "reg spread 0 1; ", "--replay spread.txt --clients 12 --leases off"},
		// After a power failure of all nodes, no replica has what was acknowledged last. This also tests `kill --power`.
		{"unsynced-registers", "-n 3", "", "--replay blackout.txt --leases off"},
		// The former holder of a lock writes after the next one has. Only package workload can see that.
		{"unchecked-token", "-n 3", "", "--replay calm.txt --clients 1 --rate 400 --leases off"},
	}
}

// broken reports whether a drill failed because a guarantee was violated. It ignores failures that a busy machine can cause: slow recovery,
// a fault that could not be injected, or too few operations.
func (v verdict) broken() bool {
	promises := []string{history.NotLinear, history.Lost, history.Stale, history.Invented, history.Twice, history.Repeated, history.Unexpected,
		history.Locks, history.Overlap, history.Reused, history.Tagged, history.Diverged}
	for _, f := range v.Findings {
		if slices.Contains(promises, f.Check) {
			return v.Verdict == drill.Fail
		}
	}
	return false
}

// Each planted bug fails its drill at the first try. If one slips through, give it more chances in its plan; do not repeat the drill.
func TestPlantedBugsFail(t *testing.T) {
	for _, p := range plants() {
		t.Run(p.bug, func(t *testing.T) {
			if v, status := runDrill(t, binary, p.bug, p.cluster, p.before, "--seed 1 "+p.options); !v.broken() || status != exitFailed {
				t.Errorf("the drill did not find the bug: %+v, exit status %d", v, status)
			}
		})
	}
	t.Run("kill does not show unsynced-registers", func(t *testing.T) {
		t.Parallel()
		if v, _ := runDrill(t, binary, "unsynced-registers", "-n 3", "", "--replay kills.txt --leases off"); v.broken() {
			t.Errorf("%+v", v)
		}
	})
	// Without a bug, the same drills violate no guarantee, which shows that the bugs cause the failures.
	for _, p := range plants() {
		t.Run("none for "+p.bug, func(t *testing.T) {
			t.Parallel()
			if v, _ := runDrill(t, binary, "", p.cluster, p.before, p.options); v.broken() {
				t.Errorf("%+v", v)
			}
		})
	}
}

// A log that is not synced survives SIGKILL and not a power failure. A drill finds that, too, but takes minutes to judge a heap
// that has lost allocations.
func TestPlantedUnsyncedLogNeedsAPowerFailure(t *testing.T) {
	t.Setenv("DMALLOC_PLANT", "unsynced-log")
	l := start(t, "-n", "3")
	at, last := l.must("m 4").Address, 0
	survives := func(faults ...string) bool {
		for range 50 {
			last++
			l.must(fmt.Sprintf("w %s 4 %04d", at, last))
		}
		for _, f := range faults {
			// Unsynced logs can also be torn so badly that the nodes never come back, and the command would wait forever.
			watchdog := time.AfterFunc(45*time.Second, func() { _ = l.cmd.Process.Signal(syscall.SIGTERM) })
			a := l.do("%s", f)
			if !watchdog.Stop() {
				t.Logf("the cluster did not come back after %s: %v", f, a.Error)
				return false
			}
			if !a.OK && strings.Contains(a.Error.Message, "contradicts the leader's") { // a node has noticed the loss itself
				return false
			}
			if !a.OK {
				t.Fatalf("%s: %v", f, a.Error)
			}
		}
		return string(l.must("r "+at+" 4").Data) == fmt.Sprintf("%04d", last)
	}
	if !survives("kill 0", "kill 1 --for 10ms", "revive 0", "kill 2", "revive 2") {
		t.Fatal("SIGKILL has lost a write")
	}
	// A torn file may keep all of its end, so one failure can be harmless.
	for range 20 {
		if !survives("kill all --power --for 10ms") {
			return
		}
	}
	t.Error("20 power failures have lost nothing")
}
