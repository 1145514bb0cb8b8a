package e2e

import (
	"os/exec"
	"strings"
	"testing"
)

// The files testdata/kept/format-5.* were written by the release with format 5, all from one cluster. In addition to the
// data that TestStoredFormats lists, that cluster has:
//
//   - the names second, savings and wallet, and a transaction that added 95 to savings and 5 to wallet;
//   - the tables accounts and files, and the documents todo/groceries and cursors/a (live);
//   - a Raft snapshot, whose absolute path no longer exists;
//   - a receipt (format-5.tlog-proof), signed with format-5.keys, after which node 2 was wiped and got a new key;
//   - a snapshot (format-5.snap), after which accounts/bob was added.
//
// format-5.copy is an offline copy of todo/groceries with one edit that was not sent.
const (
	released     = "testdata/kept/format-5"
	readReleased = "r second 6; add savings 0; add wallet 0; kv get accounts alice; doc r todo/groceries; doc r cursors/a; " +
		"kv get files e6ec11b878792e3822d1ba4be9587b2b3e40f5e7aff956c820da77def6911f73; r 0x501000001000 13"
)

// expectOutput runs the program, which must succeed and print each of the wanted texts.
func expectOutput(t *testing.T, args []string, want ...string) string {
	t.Helper()
	out, err := exec.Command(binary, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
	for _, w := range want {
		if !strings.Contains(string(out), w) {
			t.Errorf("%q: %q is missing in\n%s", args, w, out)
		}
	}
	return string(out)
}

// expectReleasedData runs `up` with a script, and then reads everything that the released cluster stored.
func expectReleasedData(t *testing.T, script string, flags ...string) string {
	t.Helper()
	args := append([]string{"up", "-q", "-c", script + "; " + readReleased + "; verify"}, flags...)
	return expectOutput(t, args, "second\n95\n5\n", "Alice", "milk", "eggs", "hash 3399533374", "hash 3959982208", "dmalloc keeps this file")
}

func TestReleasedSnapshotFile(t *testing.T) {
	t.Parallel()
	expectOutput(t, []string{"verify", released + ".snap"}, "46375d2a")
	expectReleasedData(t, "name ls", "-n", "3", "--memory", "12MiB", "--restore", released+".snap")
}

func TestReleasedReceipt(t *testing.T) {
	t.Parallel()
	expectOutput(t, []string{"verify", released + ".tlog-proof", "--keys", released + ".keys"}, "write of 11 bytes at 0x500000001000")
}
