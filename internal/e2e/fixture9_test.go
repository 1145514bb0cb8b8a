package e2e

import "testing"

// The files testdata/kept/format-9.* were written by recordStopped, with the release with format 9 (b5008c88). Each generation has
// what that format added to the stored data:
//
//   - writes, an addition, a free and a transaction that check the name of their allocation, and record their caller;
//   - P-stock/counter, incremented by 40 over HTTP with the idempotency key P and a basis;
//   - the sparse heap of a job, which belongs to recordedUser.
//
// The fixture has no companies that share only their hosts, because those need more than three nodes.
const (
	format9Snapshot = "a56aff38"
	recordedUser    = 1000
)

// recordedJobs has the job of each generation's sparse heap.
var recordedJobs = map[string]uint64{"old": 1, "new": 2}

// expectFormat9Snapshot reads a cluster that has restored the snapshot.
func expectFormat9Snapshot(t *testing.T, l *live) {
	t.Helper()
	expectFacts(t, l, 9, loadReadback(t, stoppedFixture(9)).AtSnapshot)
}
