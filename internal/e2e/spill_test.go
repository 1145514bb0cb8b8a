//go:build long

package e2e

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/internal/server/company/spill"
	"dmalloc/message"
)

// A heap whose pages are in files is kept and loaded like any other, its pages count no memory, and nothing of the files is left.
func TestSpill(t *testing.T) {
	t.Parallel()
	dir, data := t.TempDir(), t.TempDir()
	if spill.InMemory(dir) {
		t.Skip("temporary files are in memory here")
	}
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(strings.Repeat("spilt milk ", 1<<20)), 0o600); err != nil {
		t.Fatal(err)
	}
	said, status := command(t, "up", "-q", "-n", "3", "--data", data, "--spill", dir, "-e", "-c", "m 20000000 as big; w big "+file+"; kill 1; w big 5 SPILT; revive 1; verify")
	if status != 0 {
		t.Fatalf("status %d: %s", status, said)
	}
	said, status = command(t, "up", "-q", "--data", data, "--spill", dir, "-e", "-o", "json", "-c", "r big 16; memory")
	lines := strings.Split(strings.TrimSpace(said), "\n")
	if status != 0 || len(lines) != 2 || !strings.Contains(lines[0], base64.StdEncoding.EncodeToString([]byte("SPILT milk spilt"))) {
		t.Fatalf("status %d: %s", status, said)
	}
	var answer struct{ Memory []message.MemoryUse }
	if err := json.Unmarshal([]byte(lines[1]), &answer); err != nil || len(answer.Memory) != 3 {
		t.Fatalf("%v: %s", err, lines[1])
	}
	for i, u := range answer.Memory {
		if u.Pages < 11<<20 || u.Spill < u.Pages || u.Limit >= u.HeapLimit {
			t.Errorf("node %d: %+v", i, u)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v is left, %v", left, err)
	}
	if said, status = command(t, "up", "-n", "1", "--spill", file, "-c", "status"); status != exitNoCluster || !strings.Contains(said, "choose another directory for --spill") {
		t.Errorf("status %d: %s", status, said)
	}
	if said, status = command(t, "node", "--spill", dir); status != exitUsage || !strings.Contains(said, "--spill requires --join") {
		t.Errorf("status %d: %s", status, said)
	}
}
