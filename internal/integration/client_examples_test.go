//go:build long

package integration_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/certs"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// The examples are part of the documentation of their packages, whose test binaries must not contain a node. They therefore run in a
// process of their own, against clusters in this one.
func TestClientExamples(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	check(t, certs.Make(dir, nil, 1))
	mine := testcluster.Must[*certs.Config](t)(certs.Load(dir, certs.Node(0)))
	plain := testcluster.Start(t, testcluster.Config{Nodes: 1, TCP: true})
	secure := testcluster.Start(t, testcluster.Config{Nodes: 1, TCP: true, Node: func(c *node.Config) { c.Certs = mine }})
	testcluster.Must[message.Table](t)(plain.Heap().MakeNamespace(t.Context(), "todo", message.Pager{}))
	for _, name := range []string{"dmalloc/client", "dmalloc/client/copy"} {
		cmd := exec.CommandContext(t.Context(), "go", "test", "-count=1", "-v", "-run", "^Example", name)
		cmd.Env = append(os.Environ(), "DMALLOC_EXAMPLE_NODE="+plain.Address(0), "DMALLOC_EXAMPLE_SECURE_NODE="+secure.Address(0), "DMALLOC_EXAMPLE_CERTS="+dir)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: Example") {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
