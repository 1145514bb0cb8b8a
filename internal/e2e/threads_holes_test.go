//go:build long

package e2e

import "testing"

func threadsHolesProgram(t *testing.T) string { return compiledWith(t, "cc", "threads_holes.c") }

func TestThreadsUnmapPartsOfMappings(t *testing.T) {
	h := host(t, "-n", "2")
	h.matchesNative([]string{binary, "run", "-n", "2"}, threadsHolesProgram(t))

	// With this limit, the heap is not sparse.
	limited := []string{"sh", "-c", `ulimit -v 4294967296 && exec "$@"`, "sh", binary, "run", "-n", "2"}
	h.matchesNative(limited, threadsHolesProgram(t))
}

func TestThreadsNameTheRefusedFlag(t *testing.T) {
	h := host(t, "-n", "2")
	for _, flag := range []string{"MAP_FIXED_NOREPLACE", "MAP_32BIT", "MAP_GROWSDOWN", "MADV_DONTNEED"} {
		p := h.begin(0, binary, "run", "-n", "2", "--threads", threadsHolesProgram(t), flag)
		rankJob{process: p}.exits(126, "with "+flag)
	}
}
