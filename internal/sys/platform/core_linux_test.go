package platform

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// A real dump would depend on core_pattern, which is a setting of the whole machine.
func TestDisableCoreDumps(t *testing.T) {
	var before, after unix.Rlimit
	check(t, unix.Getrlimit(unix.RLIMIT_CORE, &before))
	DisableCoreDumps()
	check(t, unix.Getrlimit(unix.RLIMIT_CORE, &after))
	if before.Max > 0 && after.Cur != 1 {
		t.Errorf("the limit is %d, which a piped dump ignores", after.Cur)
	}
	if filter, err := os.ReadFile("/proc/self/coredump_filter"); err == nil && string(filter) != "00000000\n" {
		t.Errorf("the filter is %q, so a dump would contain memory", filter)
	}
}
