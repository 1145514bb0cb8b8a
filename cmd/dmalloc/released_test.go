package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/client/copy"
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

func TestReleasedDataDirectory(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"format 5", "upgraded"} {
		t.Run(format, func(t *testing.T) {
			dir := t.TempDir()
			unpack(t, released+".tar.gz", dir)
			flags := []string{"--data", dir}
			if format == "upgraded" {
				flags = append(flags, "--upgrade")
			}
			receipt, keys := filepath.Join(t.TempDir(), "receipt"), filepath.Join(t.TempDir(), "keys")
			if out := expectReleasedData(t, "kv get accounts bob; snap check; set receipts on; add 0x500000001010 1; receipt "+receipt+"; keys "+keys, flags...); !strings.Contains(out, "Bob") {
				t.Errorf("the key that was added after the snapshot is missing in\n%s", out)
			}
			// Any two nodes may sign the new receipt, so it needs the present keys. Those still verify the released receipt,
			// which shows that nodes 0 and 1 have kept theirs.
			expectOutput(t, []string{"verify", receipt, "--keys", keys}, "addition of 1")
			expectOutput(t, []string{"verify", released + ".tlog-proof", "--keys", keys}, "write of 11 bytes")

			// A name from the release ends with its allocation, although the address is used again.
			out := expectOutput(t, []string{"up", "-q", "--data", dir, "-c", "f wallet; m 33; m 33; m 33; name ls"}, "savings")
			if strings.Contains(out, "wallet") {
				t.Errorf("the name of a freed allocation is still listed:\n%s", out)
			}
			if out := expectReleasedData(t, "snap restore 46375d2a --yes; kv ls accounts", "--data", dir); strings.Contains(out, "bob") {
				t.Errorf("the restore did not remove the key that was added after the snapshot:\n%s", out)
			}
		})
	}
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

func TestReleasedOfflineCopy(t *testing.T) {
	t.Parallel()
	dir, path := t.TempDir(), filepath.Join(t.TempDir(), "shop.copy")
	unpack(t, released+".tar.gz", dir)
	stored, err := os.ReadFile(released + ".copy")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, stored, 0o600); err != nil {
		t.Fatal(err)
	}
	heap := start(t, "--data", dir, "--upgrade").dial(0)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := copy.Open(ctx, path, heap, copy.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Sync(ctx); err != nil {
		t.Fatal(err)
	}
	got, _, err := heap.Document(ctx, "todo/groceries")
	if err != nil {
		t.Fatal(err)
	}
	if entries := got.Entries; len(entries) != 3 || !strings.Contains(string(entries[2].Body), "added offline") {
		t.Errorf("after the offline edit was sent, the document has %+v", entries)
	}
}
