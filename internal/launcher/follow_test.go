//go:build long

package launcher

import (
	"os"
	"testing"
)

// A node has removed one of the launcher's nodes without it.
func TestLauncherFollowsTheDirectory(t *testing.T) {
	setUpProcesses(t)
	var r *fakeRegistry
	c := Config{Nodes: 3, Data: t.TempDir()}
	l := startWithRegistry(t, c, &r)
	dir := l.Dirs()[1]
	_ = r.Dismiss(t.Context(), 1)
	r.drain(1)
	d, _ := r.Directory(t.Context())
	l.adopt(d)
	if err := l.await(t.Context(), func() (bool, error) { return l.leaving[1].state.Done, l.leaving[1].err }); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); err == nil || len(l.States()) != 2 {
		t.Errorf("its files: %v; the nodes: %v", err, l.States())
	}
}
