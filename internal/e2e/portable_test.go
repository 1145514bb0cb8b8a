//go:build long

package e2e

import (
	"os"
	"strings"
	"testing"
)

func TestPortableBuildRefusesMappedMemory(t *testing.T) {
	if os.Getenv(tagsVariable) != "portable" {
		t.Skipf("set %s=portable", tagsVariable)
	}
	t.Parallel()
	for _, args := range [][]string{
		{"run", "--", "true"},
		{"preload"},
		{"up", "-n", "3", "-c", "m 4k; drill --for 1s --mapped 1"},
	} {
		if said, status := command(t, args...); status == 0 || !strings.Contains(said, "require Linux") {
			t.Errorf("%v: exit status %d\n%s", args, status, said)
		}
	}
}
