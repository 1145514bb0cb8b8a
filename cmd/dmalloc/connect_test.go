//go:build long

package main

import (
	"os/exec"
	"strings"
	"testing"
)

// People know a node by the address that their browser shows.
func TestConnectByHTTP(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "2")
	nodes := l.do("nodes").Nodes
	for address, want := range map[string]struct {
		status int
		says   string
	}{
		nodes[1].Address:                        {exitOK, "0x5"},
		nodes[1].HTTP:                           {exitOK, "0x5"},
		"http://" + nodes[1].HTTP:               {exitOK, "0x5"},
		"http://" + nodes[1].HTTP + "/v1/nodes": {exitOK, "0x5"},
		"ftp://" + nodes[1].HTTP:                {exitUsage, "expected HOST:PORT"},
	} {
		cmd := exec.Command(binary, "shell", "--connect", address, "-c", "m 100")
		out, _ := cmd.CombinedOutput()
		if got := cmd.ProcessState.ExitCode(); got != want.status || !strings.Contains(string(out), want.says) {
			t.Errorf("--connect %s: exit status %d\n%s", address, got, out)
		}
	}
}
