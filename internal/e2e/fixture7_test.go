package e2e

import (
	"testing"
	"time"

	"dmalloc/message"
)

// The files testdata/kept/format-7.* were written by the release with format 7 (a87b170f), all from one packed cluster of
// `dmalloc up -n 3 --memory 21MiB --register-replicas 1`. As for format 6, the data with the prefix P = old is stored in Raft
// snapshots, and that with P = new only in the logs. Each generation began with a restart that raised --memory, and has:
//
//   - P-config, and P-freed, which was freed by its name;
//   - the table P-stock, in which the keys with the prefix "gone-" were deleted, "persisted" lost its TTL, and "lasting" kept
//     one of ten years;
//   - its key "counter", incremented by 40 with the idempotency key P, and by 2 in a transaction that also changed P-config;
//   - the table P-wide, whose type has more than 2 KiB, and P-dropped, which was dropped;
//   - the namespaces P-todo and P-cursors (live), a register, and the shared memory object P-shm;
//   - a crash of node 2 that lost an edit of P-cursors/a and a page of P-shm, followed by `map accept` and `recover registers`.
//
// The snapshot, the later changes, the receipt, the offline copy and the shutdown are as for format 6. No log has a WIDEN,
// which only sustained overload causes.
const format7Snapshot = "a337e314"

var format7Generations = []struct {
	prefix      string
	register    uint64
	keyDeadline int64             // in Unix seconds
	lostRev     uint64            // of P-cursors/a
	lostHash    string            // of that revision
	shmCompany  message.CompanyID // has no other mapping
	accepted    uint64            // the log index of `map accept`
}{
	{"old", 1, 2114144171, 39, "1784366688", 3, 23},
	{"new", 2, 2114144261, 131242, "2007026768", 2, 27},
}

// expectFormat7Data reads everything that a snapshot of the released cluster has.
func expectFormat7Data(t *testing.T, l *live) {
	t.Helper()
	ctx, heap := t.Context(), l.dial(0)
	for _, g := range format7Generations {
		p, table := g.prefix, g.prefix+"-stock"
		expectAllocations(t, l, heap, p, map[string]string{"config": "hello " + p, "config+16": "\x05", "shm": "shared"})
		expectDocuments(t, heap, p, map[string]string{"todo/groceries": "milk", "cursors/a": "here"})
		expectRegister(t, heap, g.register, p+" register")
		for key, want := range map[string]string{"gone": "1", "kept": "1", "persisted": "2", "counter": "42"} {
			if row, err := heap.TableGet(ctx, table, key); err != nil || string(row.Value) != want || row.LeftMS != 0 {
				t.Errorf("%s/%s is %s with %d ms left (error %v), want %s without a TTL", table, key, row.Value, row.LeftMS, err, want)
			}
		}
		if n, err := heap.TableCount(ctx, table, "gone-"); err != nil || n != 0 {
			t.Errorf("%s has %d keys of the deleted range (error %v)", table, n, err)
		}
		expectDeadline(t, table+"/lasting", g.keyDeadline, func() (time.Duration, error) {
			row, err := heap.TableGet(ctx, table, "lasting")
			if err == nil && string(row.Value) != "3" {
				t.Errorf("%s/lasting is %s, want 3", table, row.Value)
			}
			return time.Duration(row.LeftMS) * time.Millisecond, err
		})
		if row, err := heap.TableGet(ctx, p+"-wide", "row"); err != nil || string(row.Value) != `{"a_column_with_a_long_name_099":99}` {
			t.Errorf("%s-wide/row is %s (error %v)", p, row.Value, err)
		}
		if d, err := heap.Decided(ctx); err != nil || d.Table(p+"-dropped") != nil {
			t.Errorf("the table %s-dropped is back (error %v)", p, err)
		}
	}
}

// expectFormat7Snapshot reads a cluster that has restored the snapshot.
func expectFormat7Snapshot(t *testing.T, l *live) {
	t.Helper()
	expectFormat7Data(t, l)
	expectMissing(t, l, "kv get new-stock later")
}
