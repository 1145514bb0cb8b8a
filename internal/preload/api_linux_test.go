package preload

import (
	"os/exec"
	"testing"
)

func TestAPIDeclarations(t *testing.T) {
	if said, err := exec.CommandContext(t.Context(), compiler(t, "cc"), "-Ic", "-fsyntax-only", "testdata/api.c").CombinedOutput(); err != nil {
		t.Errorf("dmalloc.h has lost or changed a released declaration: %v\n%s", err, said)
	}
}

func compiler(t *testing.T, name string) string {
	path, err := exec.LookPath(name)
	if err != nil {
		t.Skip(err)
	}
	return path
}
