//go:build long

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// One node of each released format is enough. That of format 6 was killed, so its last entries are in its journal.
func TestSalvageReleasedFormats(t *testing.T) {
	t.Parallel()
	salvage := func(t *testing.T, format, node string) (file string) {
		dir := t.TempDir()
		unpack(t, "testdata/kept/format-"+format+".tar.gz", dir)
		file = filepath.Join(t.TempDir(), "heap.snap")
		expectOutput(t, []string{"snap", "salvage", file, "--data", dir}, "it has every replicated write")
		expectOutput(t, []string{"snap", "salvage", file, "--data", filepath.Join(dir, node)}, "may be stale", "intact replicas: 1 of 3")
		expectOutput(t, []string{"verify", file})
		return file
	}
	for _, format := range []string{"3", "4"} {
		t.Run(format, func(t *testing.T) {
			expectOutput(t, []string{"up", "-q", "-n", "3", "--restore", salvage(t, format, "node-0"), "-c",
				"r 0x500000001000 11; r 0x500000001070 6; r 0x5010001ffffe 4; reg r 1; reg r 18446744073709551615; add 0x500000001010 0"},
				"hello world", "second", "span", "a register", "the last one", "42")
		})
	}
	t.Run("5", func(t *testing.T) {
		expectReleasedData(t, "kv get accounts bob; reg r 1", "-n", "3", "--restore", salvage(t, "5", "node-0"))
	})
	t.Run("6", func(t *testing.T) {
		l := start(t, "-n", "3", "--memory", "24MiB", "--restore", salvage(t, "6", "node-2"))
		expectLaterChanges(t, l)
		expectFormat6Data(t, l)
	})
	t.Run("7", func(t *testing.T) { // from all nodes, because its registers have one replica each
		dir, file := t.TempDir(), filepath.Join(t.TempDir(), "heap.snap")
		unpack(t, format7+".tar.gz", dir)
		expectOutput(t, []string{"snap", "salvage", file, "--data", dir}, "it has every replicated write")
		l := start(t, "-n", "3", "--memory", "24MiB", "--restore", file)
		expectLaterChanges(t, l)
		expectFormat7Data(t, l)
	})
	t.Run("8", func(t *testing.T) {
		l := start(t, "-n", "3", "--memory", "24MiB", "--restore", salvage(t, "8", "node-2"))
		expectLaterChanges(t, l)
		expectFormat8Data(t, l)
	})
}

func TestSalvageRefusals(t *testing.T) {
	t.Parallel()
	dir, out := t.TempDir(), t.TempDir()
	unpack(t, "testdata/kept/format-5.tar.gz", dir)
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
