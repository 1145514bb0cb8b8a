//go:build long

package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"

	"dmalloc/client"
)

// Scripts get the state from any node, also when most others are dead, and a status that says whether a cluster was there.
func TestTopOnce(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "3")
	nodes := l.do("nodes").Nodes
	top := func(args ...string) (string, int) {
		cmd := exec.Command(binary, append([]string{"top", "--connect", nodes[2].Address}, args...)...)
		cmd.Env = append(os.Environ(), "NO_COLOR=1")
		out, _ := cmd.Output()
		return string(out), cmd.ProcessState.ExitCode()
	}
	if out, status := top(); status != exitOK || !strings.HasPrefix(out, " HEALTHY ") || strings.Contains(out, "\x1b") {
		t.Errorf("status %d, %q", status, out)
	}
	l.do("kill 0 --yes")
	l.do("kill 1 --yes")
	out, status := top("--once", "-o", "json")
	var p client.Picture
	if err := json.Unmarshal([]byte(out), &p); err != nil || status != exitOK || strings.Count(out, "\n") != 1 {
		t.Fatalf("status %d, %q: %v", status, out, err)
	}
	if p.State != "unavailable" || len(p.Nodes) != 3 || p.Nodes[0].State != "dead" || len(p.Revive) == 0 {
		t.Errorf("two of three nodes are dead, but %+v", p)
	}
	if _, status := top("--once", "--connect", nodes[0].Address); status != exitNoCluster {
		t.Errorf("the node is dead, but the status is %d", status)
	}
	if _, status := top("-o", "xml"); status != exitUsage {
		t.Errorf("-o xml: status %d", status)
	}
}
