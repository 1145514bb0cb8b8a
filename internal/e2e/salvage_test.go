//go:build long

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/message"
)

// One node of each released format is enough. From format 6 on, node 2 was killed, so its last entries are in its journal.
func TestSalvageReleasedFormats(t *testing.T) {
	t.Parallel()
	withLaterChanges := func(expectData func(*testing.T, *live)) func(*testing.T, *live) {
		return func(t *testing.T, l *live) {
			expectLaterChanges(t, l)
			expectData(t, l)
		}
	}
	for _, c := range []struct {
		format     int
		node       string // empty if all are needed
		expectData func(*testing.T, *live)
	}{
		{3, "node-0", expectFormat3Data},
		{4, "node-0", expectFormat3Data},
		{5, "node-0", expectFormat5Cluster},
		{6, "node-2", withLaterChanges(expectFormat6Data)},
		{7, "", withLaterChanges(expectFormat7Data)}, // its registers have one replica each
		{8, "node-2", withLaterChanges(expectFormat8Data)},
		{9, "node-2", expectFormat9Salvage},
	} {
		t.Run(fmt.Sprint(c.format), func(t *testing.T) {
			dir, file := t.TempDir(), filepath.Join(t.TempDir(), "heap.snap")
			unpack(t, stoppedFixture(c.format)+".tar.gz", dir)
			expectOutput(t, []string{"snap", "salvage", file, "--data", dir}, "it has every replicated write")
			if c.node != "" {
				expectOutput(t, []string{"snap", "salvage", file, "--data", filepath.Join(dir, c.node)}, "may be stale", "intact replicas: 1 of 3")
			}
			expectOutput(t, []string{"verify", file})

			l := start(t, "-n", "3", "--memory", "24MiB", "--restore", file)
			c.expectData(t, l)
			l.must("verify")
		})
	}
}

// expectFormat9Salvage undoes what the released cluster stored after its snapshot. Like that snapshot, a salvage omits the heaps of jobs.
func expectFormat9Salvage(t *testing.T, l *live) {
	t.Helper()
	expectRegister(t, l.dial(0), 2, "later")
	l.must("reg w 2 register 2")
	l.must("kv rm new-stock later")
	expectFormat9Snapshot(t, l)
}

// A salvage replays the logs by the rules of their format, and resolves the prepared transactions. It also completes the
// restore of the registers, in which the cluster of format 8 was killed.
func TestSalvageKilledClusters(t *testing.T) {
	t.Parallel()
	for format := message.OldestFormat; format <= message.PreviousFormat; format++ {
		t.Run(fmt.Sprint(format), func(t *testing.T) {
			dir, file := t.TempDir(), filepath.Join(t.TempDir(), "heap.snap")
			unpack(t, killedFixture(format)+".tar.gz", dir)
			expectOutput(t, []string{"snap", "salvage", file, "--data", dir})

			l := start(t, "-n", "3", "--memory", "24MiB", "--restore", file)
			expectFacts(t, l, format, loadReadback(t, killedFixture(format)).AtEnd)
		})
	}
}

func TestSalvageRefusals(t *testing.T) {
	t.Parallel()
	dir, out := t.TempDir(), t.TempDir()
	unpack(t, stoppedFixture(5)+".tar.gz", dir)
	file := filepath.Join(out, "heap.snap")
	for want, args := range map[string][]string{
		"inside the data directory": {filepath.Join(dir, "node-0", "heap.snap"), "--data", dir},
		"has no files of a node":    {file, "--data", dir, "--data", t.TempDir()},
		"--data DIR is required":    {file},
	} {
		if text, err := exec.Command(binary, append([]string{"snap", "salvage"}, args...)...).CombinedOutput(); err == nil || !strings.Contains(string(text), want) {
			t.Errorf("%q: %v: %s", args, err, text)
		}
	}
	if left, _ := os.ReadDir(out); len(left) > 0 {
		t.Errorf("a refusal has left %s", left[0].Name())
	}
}
