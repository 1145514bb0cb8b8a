//go:build long

package e2e

import (
	"os/exec"
	"slices"
	"testing"
)

func threadsMemoryProgram(t *testing.T) string { return compiledWith(t, "cc", "threads_memory.c") }

func TestThreadsManageMemoryNatively(t *testing.T) {
	h := host(t, "-n", "2")
	for _, check := range []string{"growing", "protection", "discarding"} {
		t.Run(check, func(t *testing.T) {
			h.in(t).matchesNative([]string{binary, "run", "-n", "2"}, threadsMemoryProgram(t), check)
		})
	}
}

func TestThreadsRaiseTheStackLimit(t *testing.T) {
	needs(t, exec.Command("sh", "-c", "ulimit -s unlimited").Run())
	h := host(t, "-n", "2")
	usualLimit := []string{"sh", "-c", `ulimit -S -s 8192 && exec "$@"`, "sh"}
	run := slices.Concat(usualLimit, []string{binary, "run", "-n", "2"})
	h.matchesNative(run, threadsMemoryProgram(t), "raising")

	overflow := h.begin(0, slices.Concat(run, []string{"--threads", threadsMemoryProgram(t), "overflowing"})...)
	rankJob{process: overflow}.exits(126, "needs more than 64 MiB of stack")
}
