package e2e

import (
	"path/filepath"
	"strings"
	"testing"
)

// The files testdata/kept/format-5.* were written by the release with format 5 (6d5d00b), all from one cluster. In addition to the
// data of format 3, whose small allocations have other addresses here, that cluster has:
//
//   - the names second, savings and wallet, and a transaction that added 95 to savings and 5 to wallet;
//   - the tables accounts and files, and the documents todo/groceries and cursors/a (live);
//   - a Raft snapshot, whose absolute path no longer exists;
//   - a receipt (format-5.tlog-proof), signed with format-5.keys, after which node 2 was wiped and got a new key;
//   - a snapshot (format-5.snap), after which accounts/bob was added, and 1 to the sum of 41.
//
// format-5.copy is an offline copy of todo/groceries with one edit that was not sent.
const format5Snapshot = "46375d2a"

// expectFormat5Data reads everything that a snapshot of the released cluster has.
func expectFormat5Data(t *testing.T, l *live) {
	t.Helper()
	expectEarlyAllocations(t, l, "0x502000001000")
	expectBytes(t, l, "second", "second")
	expectBytes(t, l, "savings", "\x5f") // 95
	expectBytes(t, l, "wallet", "\x05")

	expectPrinted(t, l, "kv get accounts alice", "Alice")
	expectPrinted(t, l, "doc r todo/groceries", "milk", "eggs", `"hash":"3399533374"`)
	expectPrinted(t, l, "doc r cursors/a", `"hash":"3959982208"`)

	file := filepath.Join(t.TempDir(), "file")
	l.must("kv get files e6ec11b878792e3822d1ba4be9587b2b3e40f5e7aff956c820da77def6911f73 " + file)
	if got := string(read(t, file)); !strings.Contains(got, "dmalloc keeps this file") {
		t.Errorf(`the stored file has %.50q, want "dmalloc keeps this file"`, got)
	}
}

// expectFormat5Cluster also reads what the snapshot lacks.
func expectFormat5Cluster(t *testing.T, l *live) {
	t.Helper()
	expectFormat5Data(t, l)
	expectBytes(t, l, "0x500000001010", "\x2a") // 42
	expectEarlyRegisters(t, l)
	expectPrinted(t, l, "kv get accounts bob", "Bob")
}

// expectFormat5Snapshot reads a cluster that has restored the snapshot.
func expectFormat5Snapshot(t *testing.T, l *live) {
	t.Helper()
	expectFormat5Data(t, l)
	expectBytes(t, l, "0x500000001010", "\x29") // 41
	expectMissing(t, l, "kv get accounts bob")
}
