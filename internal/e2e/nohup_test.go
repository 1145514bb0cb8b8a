//go:build long

package e2e

import (
	"os/exec"
	"syscall"
	"testing"
)

// A hangup stops the launcher, unless it runs under nohup.
func TestHangup(t *testing.T) {
	t.Parallel()
	up := []string{binary, "up", "-q", "-n", "1", "-o", "json"}
	hangUp := func(cmd *exec.Cmd) *live {
		l := drive(t, t.TempDir(), cmd)
		l.do("m 16")
		if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		return l
	}

	protected := hangUp(commandOf([]string{"nohup"}, up))
	ordinary := hangUp(commandOf([]string{"env", "--default-signal=HUP"}, up))
	for ordinary.out.Scan() { // until it has exited
	}
	if a := protected.do("w _ 4 done"); !a.OK {
		t.Errorf("under nohup: %+v", a)
	}
}
