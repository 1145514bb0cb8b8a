//go:build long

package e2e

import (
	"syscall"
	"testing"
)

func TestRanksThatCatchSignalsEndOnlyWithTheLauncher(t *testing.T) {
	const script = `trap 'echo caught' INT TERM; echo up; while :; do sleep 1; done 2>/dev/null`
	h := host(t, "-n", "1")
	j := h.startRanks([]string{"env", "--default-signal", binary, "run"}, 1, script)
	j.expect("up")
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGINT, syscall.SIGTERM, syscall.SIGTERM} {
		h.check(j.cmd.Process.Signal(sig))
		j.expect("caught")
	}

	j.kill()
	j.vanishes()
}

func TestRanksThatNeedSIGKILLAreListedInOrder(t *testing.T) {
	const script = `trap "" TERM; echo up; [ $DMALLOC_RANK = 0 ] && read x && exit 7; sleep 600`
	h := host(t, "-n", "1")
	j := h.startRanks([]string{binary, "run"}, 5, script)
	j.expect("up", "up", "up", "up", "up")
	j.tell("")
	j.ends(7, "ranks 1, 2, 3, 4 did not end within 5s")
}
