//go:build long

package e2e

import "testing"

func threadsMemoryProgram(t *testing.T) string { return compiledWith(t, "cc", "threads_memory.c") }

func TestThreadsManageMemoryNatively(t *testing.T) {
	h := host(t, "-n", "2")
	for _, check := range []string{"growing", "protection", "discarding"} {
		t.Run(check, func(t *testing.T) {
			h.in(t).matchesNative([]string{binary, "run", "-n", "2"}, threadsMemoryProgram(t), check)
		})
	}
}
