package e2e

import (
	"fmt"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// The files testdata/kept/format-8.* were written by the release with format 8 (c11b42c8), all from one packed cluster of
// `dmalloc up -n 3 --memory 30MiB --replicas 1 --register-replicas 1`, whose only host is in the zone "east". As for format 6, the
// data with the prefix P = old is stored in Raft snapshots, and that with P = new only in the logs. Each generation has:
//
//   - P-config, to which one transaction added 1 as 5,000 separate changes, and P-freed, which was freed;
//   - the table P-stock, which was compacted after the keys with the prefix "gone-" were deleted, and P-dropped, which was dropped;
//   - the namespace P-todo, and a register;
//   - P-todo/once, created over HTTP with `If-None-Match: *` and the idempotency key P-document;
//   - an allocation with the idempotency key P-allocation, which company 1 referred to another company;
//   - a scratch mapping without members, of 64 KiB with a reserve of 1 MiB.
//
// The allocation "large" has 16 MiB, so the companies need unequal shares of the memory. These changes are in the directory:
//
//   - in its Raft snapshot: `replicas 2`, which also changed the layout of the registers, and a restore of the snapshot "first";
//   - in its log: another restore, `replicas 3`, a restart with `--memory 24MiB` that logged NEEDS, and a load of "first".
//
// The snapshot, the later changes, the receipt, the offline copy and the shutdown are as for format 6. The fixture has no evicted
// replies, preallocated runs, locks or recovered companies, and no restore was interrupted.
const format8Snapshot = "1b9d0fd3"

type format8Generation struct {
	prefix       string
	register     uint64
	referred     message.Addr // the allocation with an idempotency key
	referredSize uint64
	scratch      message.Addr
	onceRev      string // of P-todo/once
}

var format8Generations = []format8Generation{
	{
		prefix:       "old",
		register:     1,
		referred:     0x50200001f000,
		referredSize: 2560 << 10,
		scratch:      0x5010008ba000,
		onceRev:      "2199023255561",
	},
	{
		prefix:       "new",
		register:     2,
		referred:     0x501000017000,
		referredSize: 1 << 20,
		scratch:      0x502000584000,
		onceRev:      "2199023256020",
	},
}

// expectFormat8Data reads everything that a snapshot of the released cluster has.
func expectFormat8Data(t *testing.T, l *live) {
	t.Helper()
	ctx, heap := t.Context(), l.dial(0)
	end := l.must("r large+16777211 5").Data
	if string(end) != "large" {
		t.Errorf(`the allocation "large" ends with %q, want "large"`, end)
	}

	for _, g := range format8Generations {
		const sum = "\x88\x13" // 5,000
		expectAllocations(t, l, heap, g.prefix, map[string]string{"config": "hello " + g.prefix, "config+16": sum})
		expectDocuments(t, heap, g.prefix, map[string]string{"todo/groceries": "milk", "todo/once": "created"})
		expectRegister(t, heap, g.register, g.prefix+" register")
		expectCompactedTable(t, heap, g.prefix+"-stock")

		referred, err := heap.Lookup(ctx, g.referred)
		if err != nil || referred.Size != g.referredSize {
			t.Errorf("Lookup(%s) = %+v (error %v), want %d bytes", g.referred, referred, err, g.referredSize)
		}
		_, err = heap.TableGet(ctx, g.prefix+"-dropped", "k")
		if message.CodeOf(err) != message.Missing {
			t.Errorf("reading the dropped table %s-dropped got %v, want missing", g.prefix, err)
		}
	}
}

// expectCompactedTable reads the values that compaction has moved.
func expectCompactedTable(t *testing.T, heap *client.Heap, table string) {
	t.Helper()
	for i := range 20 {
		key := fmt.Sprint("kept-", i)
		want := fmt.Sprintf(`"%01000d"`, i)
		row, err := heap.TableGet(t.Context(), table, key)
		if err != nil || string(row.Value) != want {
			t.Errorf("%s/%s is %s (error %v), want %d as text of 1,000 digits", table, key, row.Value, err, i)
		}
	}

	gone, err := heap.TableCount(t.Context(), table, "gone-")
	if err != nil || gone != 0 {
		t.Errorf("%s has %d keys of the deleted range (error %v), want none", table, gone, err)
	}
}

// expectFormat8Snapshot reads a cluster that has restored the snapshot.
func expectFormat8Snapshot(t *testing.T, l *live) {
	t.Helper()
	expectFormat8Data(t, l)
	expectMissing(t, l, "kv get new-stock later")

	heap := l.dial(0)
	for _, g := range format8Generations {
		_, err := heap.Lookup(t.Context(), g.scratch)
		if message.CodeOf(err) != message.NotAllocated {
			t.Errorf("Lookup(%s) = %v, want not_allocated, because a snapshot omits scratch mappings", g.scratch, err)
		}
	}
}
