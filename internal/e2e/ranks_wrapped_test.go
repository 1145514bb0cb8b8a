//go:build long

package e2e

import (
	"strings"
	"syscall"
	"testing"
)

// The rank is a script, which SIGTERM kills at once. The program that it has started saves its work when the test tells it to.
func TestRanksWaitForTheProgramOfAScript(t *testing.T) {
	const program = `trap 'trap "" TERM; read x; echo saved; exit' TERM; echo up; while :; do sleep 1; done 2>/dev/null`
	h := host(t, "-n", "1")
	startAndTerminate := func(h hosting) rankJob {
		j := h.startRanks([]string{"env", "--default-signal", binary, "run"}, 1, lingering+`sh -c "$1" "$0"; echo finished`, program)
		j.expect("up", "up")
		h.check(j.cmd.Process.Signal(syscall.SIGTERM))
		h.until("the notice", func() bool { return strings.Contains(j.said(), "waiting for rank 0 to finish after SIGTERM") })
		return j
	}
	ends := func(t *testing.T, j rankJob, killed bool) {
		_ = j.cmd.Wait()
		if j.cmd.ProcessState.ExitCode() != 143 || strings.Contains(j.said(), "got SIGKILL") != killed {
			t.Errorf("%v: %s; want status 143, and a mention of SIGKILL: %v", j.cmd.ProcessState, j.said(), killed)
		}
		want := "rank 0 on node 0 ended after SIGTERM; dmalloc waited"
		if killed {
			want = "rank 0 on node 0 was killed by SIGTERM"
		}
		if !strings.Contains(j.said(), want) {
			t.Errorf("standard error has %q, want %q", j.said(), want)
		}
		if left := j.marked(); left != "" {
			t.Errorf("%d processes are left, want none", len(left))
		}
	}

	t.Run("it saves its work", func(t *testing.T) {
		j := startAndTerminate(h.in(t))
		j.tell("")
		j.expect("saved")
		ends(t, j, false)
	})
	t.Run("a second signal ends it", func(t *testing.T) {
		j := startAndTerminate(h.in(t))
		j.h.check(j.cmd.Process.Signal(syscall.SIGTERM))
		ends(t, j, true)
	})
}
