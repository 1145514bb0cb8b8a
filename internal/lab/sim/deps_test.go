package sim

import (
	"os/exec"
	"strings"
	"testing"
)

// A history needs the core alone: a package that brought Dragonboat with it would bring its goroutines, files and
// clocks, too.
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
