package integration_test

import (
	"testing"
)

// A schedule takes snapshots between the commands. `last` must not reach them.
func TestShellLastIsItsOwnSnapshot(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("m 8 as x", "w x 3 old", "snap", "w x 3 new", "snap every 1s", "sleep 3s", "snap restore last --yes")
		l.prints(t, "r x 3", "old")

		l.do("snap every off")
		before := len(l.snapshots())
		l.do("snap mine", "snap every 1s", "sleep 3s", "snap every off", "snap rm last")
		all := l.snapshots()
		for _, x := range all {
			if x.Note == "mine" {
				t.Errorf("`snap rm last` has removed another snapshot than the shell's own, %.8s", x.ID)
			}
		}
		if len(all) <= before {
			t.Errorf("the cluster has %d snapshots, want more than %d: the schedule must have taken some", len(all), before)
		}
	})
}
