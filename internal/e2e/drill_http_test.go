//go:build long

package e2e

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/certs"
	"dmalloc/internal/lab/drill"
	"dmalloc/internal/lab/history"
)

// drillResult runs the program in a directory, and returns the result of the drill that it prints last.
func drillResult(t *testing.T, dir string, args ...string) (res drill.Result, said string, status int) {
	t.Helper()
	cmd := exec.Command(binary, args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "HOME="+dir, "TMPDIR="+dir), &stderr
	out, err := cmd.Output()
	lines := bytes.Split(bytes.TrimSpace(out), []byte("\n"))
	if bad := json.Unmarshal(lines[len(lines)-1], &res); bad != nil || res.HTTP == nil {
		t.Fatalf("%v, %v\n%s%s", err, bad, out, &stderr)
	}
	if left := processes(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	return res, stderr.String(), cmd.ProcessState.ExitCode()
}

// A drill with everything at once: TLS, tokens, a full heap and a program that uses the heap.
func TestDrillOverHTTP(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := certs.Make(filepath.Join(dir, "certs"), nil, 3); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "tokens"), []byte("limited documents:todo\nsecret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const program = `echo "nodes: $DMALLOC_NODES urls: $DMALLOC_HTTP"; until "$0" shell --certs certs -c 'm 100'; do sleep 0.2; done`
	res, said, status := drillResult(t, dir, "drill", "-q", "-o", "json", "-n", "3", "--certs", "certs", "--token-file", "tokens",
		"--seed", "1", "--for", "4s", "--faults", "kill,oneway", "--heap", "full", "--stuck", "30s", "--", "sh", "-c", program, binary)
	if status != 0 || !res.OK() {
		t.Fatalf("status %d: %v\n%s", status, res.Findings, said)
	}
	for _, route := range []string{"PUT /v1/memory/{addr}", "PUT /v1/tables/{name}/{key}", "POST /write"} {
		if res.HTTP.Routes[route] == 0 {
			t.Errorf("no workload used %s", route)
		}
	}
	if r := res.HTTP.Repeats; r.Soon == 0 || r.Later == 0 || r.OtherNode == 0 || res.HTTP.Filled == 0 || res.HTTP.Probes == 0 || res.Progress == nil {
		t.Errorf("a part of the workload did not run: %+v", res.HTTP)
	}
	if k := res.Keys; k == nil || k.Listings == 0 || k.Counts == 0 || k.Events == 0 {
		t.Errorf("the key workload did not run: %+v", k)
	}
	if res.Command == nil || strings.Count(said, "https://127.0.0.1:") != 3 || !strings.Contains(said, "nodes: 127.0.0.1:") {
		t.Errorf("the command did not get the addresses: %+v\n%s", res.Command, said)
	}
}

func TestDrillFailsWithItsCommand(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	// The shell in the background waits for input forever, in a session of its own.
	const program = `sleep 600 | setsid "$0" shell & exit 5`
	res, said, status := drillResult(t, dir, "drill", "-q", "-o", "json", "-n", "3", "--for", "1s", "--faults", "slow", "--", "sh", "-c", program, binary)
	if status != exitFailed || len(res.Findings) != 1 || res.Findings[0].Check != history.CommandFailed || res.Command.Status != 5 {
		t.Errorf("status %d: %v\n%s", status, res.Findings, said)
	}
	for _, args := range [][]string{{"drill", "--"}, {"drill", "--", filepath.Join(dir, "missing")}} {
		if said, status := command(t, args...); status != exitUsage || !strings.Contains(said, "command") {
			t.Errorf("%v: status %d: %s", args, status, said)
		}
	}
}
