//go:build long

package e2e

import (
	"fmt"
	"os/exec"
	"sync"
	"testing"
)

// buildBench builds dmalloc-bench beside the program under test, where it finds that program. It returns its path.
var buildBench = sync.OnceValues(func() (string, error) {
	path := binary + "-bench"
	build := exec.Command("go", "build", "-C", "../../cmd/dmalloc-bench", "-ldflags=-s -w", "-tags", programTags(), "-o", path)
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build dmalloc-bench: %w\n%s", err, out)
	}
	return path, nil
})

func benchBinary(t *testing.T) string {
	t.Helper()
	path, err := buildBench()
	if err != nil {
		t.Fatal(err)
	}
	return path
}
