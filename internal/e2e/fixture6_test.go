package e2e

import (
	"fmt"
	"testing"
	"time"

	"dmalloc/message"
)

// The files testdata/kept/format-6.* were written by the release with format 6 (43da12dc), all from one cluster of
// `dmalloc up -n 3 --memory 24MiB`. The cluster has two generations of the same data. That with the prefix P = old is stored
// in Raft snapshots, and that with P = new only in the logs:
//
//   - P-config, allocated with an idempotency key, and changed by a write, an addition and a transaction;
//   - P-first, P-third and P-freed, allocated and written in batches, and the last one freed in a batch;
//   - the table P-stock, filled in a batch, with a key that has expired and one with a TTL of ten years, and all its slots
//     then moved to one company;
//   - the lock P-lock, acquired and renewed for 24 hours;
//   - the namespaces P-todo, P-cursors (live) and P-pages (custom, with a pushed document);
//   - a register, written with an idempotency key;
//   - the shared memory object P-shm, resized to 5,000 bytes, with mode 0640.
//
// The names n0000 to n1029 are in the Raft snapshots, too. After the snapshot format-6.snap, new-stock/later was added and
// register 2 was overwritten. Node 2 was killed before the shutdown, so its journal has records and its logs have preallocated
// space. format-6.copy is an offline copy of new-todo/groceries with one edit that was not sent.
const format6Snapshot = "510b2a7c"

var format6Generations = []struct {
	prefix                    string
	register                  uint64
	company                   message.CompanyID // of all slots of the table
	token                     uint64
	keyDeadline, lockDeadline int64 // in Unix seconds
}{
	{"old", 1, 2, 38, 2113943903, 1798670304},
	{"new", 2, 3, 1533, 2113943984, 1798670386},
}

// expectFormat6Data reads everything that the released cluster stored, except for the locks, which a snapshot omits.
func expectFormat6Data(t *testing.T, l *live) {
	t.Helper()
	ctx, heap := t.Context(), l.dial(0)
	for _, g := range format6Generations {
		p, table := g.prefix, g.prefix+"-stock"
		expectAllocations(t, l, heap, p, map[string]string{"config": "hello " + p, "config+16": "\x2a", "config+24": "\x05",
			"first": "first", "third": "third", "shm": "shared"})
		for i := range 20 {
			key, want := fmt.Sprint("k", i), fmt.Sprint(i)
			if i == 0 {
				want = "100" // from the transaction
			}
			if row, err := heap.TableGet(ctx, table, key); err != nil || string(row.Value) != want {
				t.Errorf("%s/%s is %s (error %v), want %s", table, key, row.Value, err, want)
			}
			if c, err := heap.TablePlace(ctx, table, key); err != nil || c != g.company {
				t.Errorf("%s/%s is in company %d (error %v), but was moved to %d", table, key, c, err, g.company)
			}
		}
		if _, err := heap.TableGet(ctx, table, "expired"); message.CodeOf(err) != message.Missing {
			t.Errorf("%s/expired: got %v, want missing", table, err)
		}
		expectDeadline(t, table+"/lasting", g.keyDeadline, func() (time.Duration, error) {
			row, err := heap.TableGet(ctx, table, "lasting")
			return time.Duration(row.LeftMS) * time.Millisecond, err
		})
		expectDocuments(t, heap, p, map[string]string{"todo/groceries": "milk", "cursors/a": "here", "pages/home": "pushed"})
		expectRegister(t, heap, g.register, p+" register")
	}
	if names, err := heap.Names(ctx); err != nil || len(names) != 1030+8 {
		t.Errorf("%d names are listed (error %v), want 1038", len(names), err)
	}
}

// expectFormat6Snapshot reads a cluster that has restored the snapshot.
func expectFormat6Snapshot(t *testing.T, l *live) {
	t.Helper()
	expectFormat6Data(t, l)
	expectMissing(t, l, "kv get new-stock later")
}
