//go:build long

package e2e

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"dmalloc/client"
)

// Clients that connect later see earlier events: node deaths, new leaders, faults and drill verdicts.
func TestEventHistory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cmd := exec.Command(binary, "up", "-q", "-n", "3", "-o", "json", "-c", "m 50000000; kill 0; revive 0; slow 0 1 1ms; heal; drill --seed 3 --for 1s --faults slow; top")
	cmd.Dir, cmd.Env = dir, append(cmd.Environ(), "HOME="+dir, "TMPDIR="+dir)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	rows := strings.Split(strings.TrimSpace(string(out)), "\n")
	var s client.Picture
	if err := json.Unmarshal([]byte(rows[len(rows)-1]), &s); err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, e := range s.Events {
		lines = append(lines, e.Kind+": "+e.Text)
	}
	told := strings.Join(lines, "\n")
	for _, want := range []string{"member: the cluster is up", "node: node 0 killed", " elected leader in term ", "node: node 0 is running again", "fault: slow 0 1 1ms", "fault: healed: slow 0 1 1ms",
		"drill: drill: started with seed 3", "drill: drill: healing", "drill: drill: pass after "} {
		i := strings.Index(told, want)
		if i < 0 {
			t.Fatalf("%q is not told, or in the wrong place:\n%s", want, strings.Join(lines, "\n"))
		}
		told = told[i:]
	}
	full := 0
	for _, c := range s.Companies {
		if c.Space != nil && strings.Contains(c.Space.Used, "99") {
			full++
		}
	}
	if full != 1 {
		t.Errorf("%d companies show an allocation of 50 MB: %s", full, rows[len(rows)-1])
	}
}
