package integration_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/repl"
)

// withOneCompany runs a test on a cluster whose dead nodes keep their replicas.
func withOneCompany(t *testing.T, nodes int, test func(*testing.T, *shellLauncher)) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		test(t, newShellLauncher(t, nodes, testcluster.Companies(1), testcluster.ReplaceAfter(time.Hour)))
	})
}

// prints checks the output of a line with wantTexts.
func (l *shellLauncher) prints(t *testing.T, line string, texts ...string) {
	t.Helper()
	_, out, said := l.run(repl.Options{}, line)
	wantTexts(t, line, out+said, texts...)
}

func TestAdviceFollowsFromWhatIsKnown(t *testing.T) {
	withOneCompany(t, 3, func(t *testing.T, l *shellLauncher) {
		h := l.Heap() // it knows of no launcher, and so of no fault
		l.do("partition 0|1|2; sleep 2s")
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := h.Malloc(ctx, 100)
		if err == nil {
			t.Fatal("allocated without a majority")
		}
		wantTexts(t, "no launcher", err.Error(), "`status`", "!restart", "!revive")
		l.do("heal; m 100; clock 1 +1s")
		l.Host(1).Stall(true)
		l.Host(2).Stall(true)
		l.prints(t, "w "+shellFirst+" 1 x", "nodes 1 and 2 may be stopped, cut off or overloaded", "!revive", "!clock")
		l.prints(t, "reg w 1 x", "may be stopped, cut off or overloaded", "!revive")
		l.Host(1).Stall(false)
		l.Host(2).Stall(false)
		l.prints(t, "sleep 5s; disk slow 1 6s; status", "degraded: the disk of node 1 takes 6s")
		l.do("heal; disk full 1; kill 1 2")
		l.prints(t, "w "+shellFirst+" 1 x", "node 1 is down (run `heal`, then `revive 1`)")
		l.prints(t, "status", "heal the full disks, then revive 1 or 2")
	})
}

func TestReviveNeedsEvidenceOfCatchingUp(t *testing.T) {
	withOneCompany(t, 3, func(t *testing.T, l *shellLauncher) {
		s := newHTTPServer(t, l, web.Client{Heap: l.conn.Heap}, 0)
		l.do("kill 1 2")
		l.Host(0).Stall(true) // the launcher still reports it as running
		l.prints(t, "revive 1", "cannot catch up yet in companies 0 and 1", "reconnect 0 or revive 2", "!and caught up")
		l.Host(0).Stall(false)
		l.do("kill 0 1")
		w := s.ask("POST", "/v1/nodes/0/revive", "")
		wantTexts(t, "HTTP", w.Body.String(), `"not_caught_up":[0,1]`, "revive 1 or 2", "!error")
		l.prints(t, "revive 1", "restarted and caught up")
	})
}

func TestHealthOmitsUnusedRegisters(t *testing.T) {
	withOneCompany(t, 3, func(t *testing.T, l *shellLauncher) {
		l.prints(t, "kill 2; status; top --once", "under-replicated", "!register")
		l.lists(t, "json", "status", 0, `"registers":{"state":"degraded"`)
		l.prints(t, "reg w 1 x; status", "registers (1024 of 1024 shards) are under-replicated")
		l.do("kill 0 1; revive 2") // it has missed the write
		l.prints(t, "status", "have no majority; revive", "any that were written have no quorum")
	})
}

func TestSnapshotListingCountsValues(t *testing.T) {
	withOneCompany(t, 3, func(t *testing.T, l *shellLauncher) {
		l.prints(t, `kv table t text text; kv put t key "hello"; lock l; snap`, "0 allocations, 1 table, 11 bytes in") // as encoded; the lock does not count
		l.lists(t, "json", "snap ls", 0, `"size":0`, `"total_size":11`)
		l.prints(t, "m 100; reg w 1 ab; snap; snap ls", "113 bytes in", " 113 ")
		s := newHTTPServer(t, l, web.Client{Heap: l.conn.Heap}, 0)
		s.ask("POST", "/v1/snapshots", "")
		wantTexts(t, "GET", s.ask("GET", "/v1/snapshots", "").Body.String(), `"total_size":213`) // the server has allocated 100 more
		l.do("pause 1 2; sleep 2s")
		l.lists(t, "table", "snap ls", 1, " 113 ", "incomplete", "2 nodes did not answer")
		wantTexts(t, "GET", s.ask("GET", "/v1/snapshots", "").Body.String(), `"total_size":113`, `"code":"unavailable"`)
		l.do("resume all")
	})
}

func TestPauseAllNodes(t *testing.T) {
	withOneCompany(t, 9, func(t *testing.T, l *shellLauncher) {
		l.prints(t, "kill 8; pause all", "nodes 0,1,2,3,4,5,6,7 paused")
		l.prints(t, "t", "the result is incomplete")
		l.lists(t, "table", "pause all", 0, "no node is running")
		l.lists(t, "table", "nodes", 0, "7  paused")
		l.lists(t, "table", "status", 0, "unavailable: ")
		l.prints(t, "resume all; m 1", "nodes 0,1,2,3,4,5,6,7 resumed", "!error")
	})
}

// The survivors of two kills are neither cut off nor catching up, and neither is an isolated node catching up.
func TestViewsDoNotBlameSurvivors(t *testing.T) {
	withOneCompany(t, 3, func(t *testing.T, l *shellLauncher) {
		l.prints(t, "partition 2; m 100; sleep 3s; status", "cut off", "!catching up")
		l.prints(t, "heal; sleep 3s; kill 0 1; sleep 3s; status; top --once", "no majority", "!catching up")
		graphHas(t, testcluster.Must[string](t)(l.conn.Graph(t.Context(), "")), "!cut off")
	})
}

// An allocation that was sent to a frozen company stays in doubt, but the next one goes elsewhere.
func TestAllocationsLeaveAFrozenCompany(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 5, testcluster.Companies(2))
		l.do("lead 1 0; lead 2 3; m 100; m 100")
		l.Host(0).Stall(true)
		l.Host(1).Stall(true)
		defer l.Host(0).Stall(false)
		defer l.Host(1).Stall(false)
		_, out, said := l.run(repl.Options{}, "m 100; m 100")
		wantTexts(t, "m", out+said, "the outcome is unknown", "0x501000001070")
	})
}
