package sim

import (
	"os/exec"
	"strings"
	"testing"
)

// The simulator must depend only on the core. Dragonboat would bring its own goroutines, files and clocks.
func TestNeedsNoDragonboat(t *testing.T) {
	all, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Skipf("go list does not run here: %v", err)
	}
	for _, imported := range strings.Fields(string(all)) {
		if strings.HasPrefix(imported, "github.com/lni/") || strings.HasPrefix(imported, "dmalloc/internal/server/") {
			t.Errorf("sim depends on %s; move what it needs to internal/core", imported)
		}
	}
}
