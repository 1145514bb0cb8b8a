//go:build long && !race

package integration_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
)

// TestGeneratedClient generates a TypeScript client from a saved copy of a node's /openapi.json. It then type-checks and lints
// the program in web/page/testdata/openapi, and runs it against the cluster, which the program finds through the servers entry.
func TestGeneratedClient(t *testing.T) {
	tools, err := filepath.Abs("../server/web/page/testdata")
	check(t, err)
	if _, err := os.Stat(filepath.Join(tools, "openapi/node_modules")); err != nil {
		t.Fatalf("%v; run `npm ci` in %s", err, tools)
	}

	// Work in a copy, so that generated files stay out of the checkout.
	root := t.TempDir()
	dir := filepath.Join(root, "openapi")
	check(t, os.Mkdir(dir, 0o755))
	for _, modules := range []string{"node_modules", "openapi/node_modules"} {
		check(t, os.Symlink(filepath.Join(tools, modules), filepath.Join(root, modules)))
	}
	sources, err := os.ReadDir(filepath.Join(tools, "openapi"))
	check(t, err)
	for _, source := range sources {
		if source.Type().IsRegular() {
			b, err := os.ReadFile(filepath.Join(tools, "openapi", source.Name()))
			check(t, err)
			check(t, os.WriteFile(filepath.Join(dir, source.Name()), b, 0o644))
		}
	}

	cluster := testcluster.Start(t, testcluster.Config{Nodes: 3, HTTP: true, TCP: true}).API()
	check(t, os.WriteFile(filepath.Join(dir, "openapi.json"), []byte(cluster.Do(t, "GET /openapi.json")), 0o644))

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	for _, args := range [][]string{
		{"node_modules/.bin/openapi-typescript", "openapi.json", "-o", "dmalloc.d.ts"},
		{"node_modules/.bin/tsc", "--strict"},
		{"../node_modules/.bin/eslint", "--max-warnings=0", "."},
		{"out/scenarios.js"},
	} {
		cmd := exec.CommandContext(ctx, "node", args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		t.Logf("%s\n%s", args, out)
		check(t, err)
	}
}
