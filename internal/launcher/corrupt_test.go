package launcher

import (
	"os"
	"path/filepath"
	"testing"
)

// Corruption must keep a node from starting, so it never targets snapshots or receipts, however large they are.
func TestCorruptibleFiles(t *testing.T) {
	dir := t.TempDir()
	for name, size := range map[string]int{
		"raft/log": 100, "lock": 3, "identity.json": 50,
		"snapshots/000001.sst": 5000, "snapshots.syncs": 12, "receipts/000001.sst": 5000, "receipts.damaged-1/000001.sst": 5000,
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		bytes := make([]byte, size)
		bytes[size-1] = 1
		if err := os.WriteFile(path, bytes, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	all, err := corruptibleFiles(dir)
	if err != nil || len(all) != 2 || all[0] != (targetFile{"identity.json", 50}) || all[1] != (targetFile{filepath.Join("raft", "log"), 100}) {
		t.Errorf("%v %v", all, err)
	}
}
