//go:build long

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"
)

// People know a node by the address that their browser shows.
func TestConnectByHTTP(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "2")
	nodes := l.do("nodes").Nodes
	forward := func(advertised string) string { // to the HTTP port of another cluster
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"cluster":"0123456789abcdef","nodes":[{"address":%q,"http":%q}]}`, advertised, r.Host)
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	for address, want := range map[string]struct {
		status int
		says   string
	}{
		nodes[1].Address:                        {exitOK, "0x5"},
		nodes[1].HTTP:                           {exitOK, "0x5"},
		"http://" + nodes[1].HTTP:               {exitOK, "0x5"},
		"http://" + nodes[1].HTTP + "/v1/nodes": {exitOK, "0x5"},
		forward(nodes[1].Address):               {exitNoCluster, "leads to another cluster"},
		forward(nodes[1].HTTP):                  {exitNoCluster, "forward a node's message port"},
		"ftp://" + nodes[1].HTTP:                {exitUsage, "expected HOST:PORT"},
	} {
		cmd := exec.Command(binary, "shell", "--connect", address, "-c", "m 100")
		out, _ := cmd.CombinedOutput()
		if got := cmd.ProcessState.ExitCode(); got != want.status || !strings.Contains(string(out), want.says) {
			t.Errorf("--connect %s: exit status %d\n%s", address, got, out)
		}
	}
}
