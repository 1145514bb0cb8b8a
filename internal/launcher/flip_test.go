package launcher

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"dmalloc/message"
)

func TestCorruptRunningNode(t *testing.T) {
	tmp := setUpProcesses(t)
	l, ctx := start(t, Config{Nodes: 2}), testContext(t)
	mark := func(name string) {
		if err := os.WriteFile(filepath.Join(tempClusterDirs(t, tmp)[0], "node-1", name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	d, err := l.Corrupt(ctx, 1, 7)
	if err != nil || d.Memory == nil || d.Memory.Address != 7 || len(d.Flips) > 0 {
		t.Fatalf("%+v, %v", d, err)
	}
	events, err := l.Chronicle(ctx, 0, 0)
	logsFlip := func(e message.LauncherEvent) bool {
		return e.What == message.NodeCorrupted && *e.Node == 1 && e.Text == d.Memory.Describe(1)
	}
	if err != nil || !slices.ContainsFunc(events, logsFlip) {
		t.Errorf("the events are %+v, %v", events, err)
	}

	if err := l.Pause(ctx, 0); err != nil {
		t.Fatal(err)
	}
	_, err = l.Corrupt(ctx, 0, 7)
	wantError(t, err, message.AlreadyAlive, "`resume 0`", "`kill 0`")

	mark("empty")
	_, err = l.Corrupt(ctx, 1, 7)
	wantError(t, err, message.InvalidArgument, "stores no data")

	mark("crash")
	_, err = l.Corrupt(ctx, 1, 7)
	wantError(t, err, message.AlreadyDead, "files are unchanged")
}
