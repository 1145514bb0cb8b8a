//go:build long

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A witness follows a cluster across restarts and a restore. It reports a fork when the cluster is rolled back to an older copy of its
// files, as an operator would do to undo an operation that has a receipt.
func TestWitnessOfACluster(t *testing.T) {
	t.Parallel()
	data, old, dir := filepath.Join(t.TempDir(), "d"), filepath.Join(t.TempDir(), "old"), t.TempDir()
	visit := func(work string) (said string, err error) {
		t.Helper()
		l := start(t, "-n", "3", "--memory", "64MiB", "--data", data)
		for _, c := range strings.Split(work, "; ") {
			l.must(c)
		}
		cmd := exec.Command(binary, "witness", "--connect", l.do("nodes").Nodes[0].Address, "--state", "seen.txt", "--once")
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		_ = l.in.Close()
		if err := l.cmd.Wait(); err != nil {
			t.Fatalf("%v\n%s", err, l.err)
		}
		return string(out), err
	}
	good := func(work, want string) {
		t.Helper()
		if said, err := visit(work); err != nil || !strings.Contains(said, want) {
			t.Fatalf("%s: %v\n%s", work, err, said)
		}
	}
	good("set receipts on; m 100; add 0x500000001000 1; snap", "company 1: 2 receipts, seen for the first time")
	if err := os.CopyFS(old, os.DirFS(data)); err != nil {
		t.Fatal(err)
	}
	good("set receipts on; add 0x500000001000 2", "company 1: 3 receipts, consistent with the 2 seen before")
	good("set receipts on; snap; add 0x500000001000 8", "company 1: 4 receipts, consistent with the 3 seen before")
	good("set receipts on; snap restore last --yes; add 0x500000001000 4", "company 1: 2 receipts, consistent with the 4 seen before")
	if err := os.RemoveAll(data); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(old, data); err != nil {
		t.Fatal(err)
	}
	said, err := visit("set receipts on; add 0x500000001000 3; add 0x500000001000 3")
	if err == nil || !strings.Contains(said, "company 1 reverted to") || strings.Count(said, "/node/0 ") != 2 {
		t.Errorf("the history was cut off, and the witness said: %v\n%s", err, said)
	}
}
