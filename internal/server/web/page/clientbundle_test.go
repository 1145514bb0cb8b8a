package page

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"dmalloc/internal/testing/slow"
)

// Bundling edits the source with regular expressions, so the tests of the API also run against the script that nodes serve.
func TestClientBundle(t *testing.T) {
	slow.Sequential(t)
	node, err := exec.LookPath("node")
	if err != nil {
		t.Skip("Node.js is not installed")
	}
	script := filepath.Join(t.TempDir(), "client.mjs")
	if err := os.WriteFile(script, clientScript(), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), node, "--test", "../client/testdata/arguments.test.js", "../client/testdata/tokens.test.js")
	cmd.Env = append(os.Environ(), "DMALLOC_SCRIPT="+script)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
