//go:build long

package e2e

import (
	"fmt"
	"os"
	"strconv"
	"syscall"
	"testing"
)

// The loader would need several KiB of a small stack to bind a function on its first call, hence -z now.
func signalsProgram(t *testing.T) string {
	return compiledWith(t, "cc", "signals.c", "-lm", "-Wl,-z,now")
}

func TestThreadsHandleSignalsAndSmallStacksNatively(t *testing.T) {
	h := host(t, "-n", "3")
	h.matchesNative([]string{binary, "run", "-n", "3"}, signalsProgram(t))
	h.isEmpty()
}

// The only thread that accepts the signals is not on rank 0, where they arrive.
func TestThreadsReceiveSignalsFromOutside(t *testing.T) {
	const sentByKill = 0 // SI_USER
	h := host(t, "-n", "3")
	j := rankJob{process: h.begin(0, "env", "--default-signal", binary, "run", "-n", "3", "--threads", signalsProgram(t), "outside")}
	pid, err := strconv.Atoi(j.line())
	h.check(err)

	for range 10 {
		h.check(syscall.Kill(pid, syscall.SIGUSR1))
		j.expect(fmt.Sprintf("code %d from %d", sentByKill, os.Getpid()))
	}
	h.check(j.cmd.Process.Signal(syscall.SIGTERM))
	j.output()
}
