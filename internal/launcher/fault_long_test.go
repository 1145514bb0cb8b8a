//go:build long

package launcher

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/message"
)

// Running nodes know of a fault when the command returns, a paused node when it resumes, and a dead node when it is revived. The
// same holds for healing.
func TestFaultsReachNodes(t *testing.T) {
	tmp := setUpProcesses(t)
	l := start(t, Config{Nodes: 3})
	ctx := testContext(t)
	root := tempClusterDirs(t, tmp)[0]
	dir := func(id string) string { return filepath.Join(root, "node-"+id) }
	view := func(id string) faults.View {
		if v := peersOf(dir(id)).Faults; v != nil {
			return *v
		}
		return faults.View{}
	}

	if f := injectFault(t, l, "partition  0|2,1", 0); f != (client.Fault{ID: 1, Kind: "partition", Fault: "partition 0|1,2"}) {
		t.Errorf("%+v", f)
	}
	cut := faults.Link{Cut: true}
	if v := view("0"); !reflect.DeepEqual(v, faults.View{Links: map[message.NodeID]faults.Link{1: cut, 2: cut}}) {
		t.Errorf("node 0 sees %+v", v)
	}
	if v := view("2"); !reflect.DeepEqual(v, faults.View{Links: map[message.NodeID]faults.Link{0: cut}}) {
		t.Errorf("node 2 sees %+v", v)
	}

	if err := l.Pause(ctx, 1); err != nil {
		t.Fatal(err)
	}
	if err := l.Kill(ctx, 2); err != nil {
		t.Fatal(err)
	}
	injectFault(t, l, "clock 1 +2s", 0)
	injectFault(t, l, "disk slow 2 100ms", 0)
	if v := view("1"); v.Clock != 0 {
		t.Errorf("node 1 is frozen, and sees %+v", v)
	}
	if err := l.Resume(ctx, 1); err != nil {
		t.Fatal(err)
	}
	eventually(t, "node 1 to see its clock", func() bool { return view("1").Clock == 2*time.Second })
	if err := l.Revive(ctx, 2, false, nil); err != nil {
		t.Fatal(err)
	}
	if v := view("2"); v.DiskSlow != 100*time.Millisecond || !v.Links[0].Cut {
		t.Errorf("node 2 is back and sees %+v", v)
	}

	ended, err := l.Heal(ctx, "disk")
	if err != nil || len(ended) != 1 || ended[0].ID != 3 || view("2").DiskSlow != 0 || !view("2").Links[0].Cut {
		t.Errorf("healed %+v, %v; node 2 sees %+v", ended, err, view("2"))
	}
	_, err = l.Heal(ctx, "3")
	wantError(t, err, message.InvalidArgument, "fault 3 does not exist", "run `faults`")
	_, err = l.Heal(ctx, "everything")
	wantError(t, err, message.InvalidArgument, "everything")
	if got := activeFaults(t, l); !slices.Equal(got, []string{"partition 0|1,2", "clock 1 +2s"}) {
		t.Errorf("left are %q", got)
	}
	if ended, err := l.Heal(ctx, ""); err != nil || len(ended) != 2 || len(activeFaults(t, l)) != 0 {
		t.Errorf("healed %+v, %v", ended, err)
	}
	for _, id := range []string{"0", "1", "2"} {
		if v := view(id); !v.Healthy() {
			t.Errorf("all is healed, and node %s sees %+v", id, v)
		}
	}
	for words, code := range map[string]message.Code{"": message.InvalidArgument, "slow 0 3 5ms": message.NoSuchNode, "burn 1": message.InvalidArgument} {
		_, err := l.Fault(ctx, words, 0)
		wantError(t, err, code)
	}
	_, err = l.Fault(ctx, "clock 1 +2s", -time.Second)
	wantError(t, err, message.InvalidArgument, "invalid fault duration")
}

// A node that does not acknowledge a fault delays the command only for a limited time, and does not delay other nodes.
func TestFaultWithUnresponsiveNode(t *testing.T) {
	tmp := setUpProcesses(t)
	l := start(t, Config{Nodes: 2})
	root := tempClusterDirs(t, tmp)[0]
	if err := os.WriteFile(filepath.Join(root, "node-1", "deaf"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	injectFault(t, l, "clock 0 +2s", 0)
	if p := peersOf(filepath.Join(root, "node-0")); p.Faults == nil || p.FaultVersion != 1 {
		t.Errorf("node 0 was told %+v", p)
	}
	ctx, cancel := context.WithCancel(testContext(t))
	cancel()
	if _, err := l.Fault(ctx, "clock 0 +2s", 0); err != context.Canceled {
		t.Errorf("a canceled command: %v", err)
	}
}

func TestFaultsExpire(t *testing.T) {
	tmp := setUpProcesses(t)
	var mu sync.Mutex
	var notices []string
	l := start(t, Config{Nodes: 2, Notice: func(s string) { mu.Lock(); defer mu.Unlock(); notices = append(notices, s) }})
	injectFault(t, l, "slow 0 1 5ms", 0)
	injectFault(t, l, "drop 0 1 10%", time.Hour)
	if f := injectFault(t, l, "clock 1 +2s", 10*time.Millisecond); f.LeftMS != 10 {
		t.Errorf("%+v", f)
	}
	eventually(t, "the end of a fault", func() bool {
		v := peersOf(filepath.Join(tempClusterDirs(t, tmp)[0], "node-1")).Faults
		return len(activeFaults(t, l)) == 2 && v != nil && v.Clock == 0 && v.Links[0].Drop > 0
	})
	eventually(t, "the notice of it", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return slices.Equal(notices, []string{"fault 3 has ended: clock 1 +2s"})
	})
	all, err := l.Faults(testContext(t))
	if err != nil || all[0].LeftMS != 0 || all[1].LeftMS < 1 || all[1].LeftMS > time.Hour.Milliseconds() {
		t.Errorf("%+v, %v", all, err)
	}
}

// A network fault is refused if the topology has no link that it would affect.
func TestFaultsNeedLinks(t *testing.T) {
	setUpProcesses(t)
	l := start(t, Config{Nodes: 4, Topology: []message.Edge{{A: 0, B: 1}, {A: 2, B: 1}, {A: 2, B: 3}}})
	for _, words := range []string{"slow 0 2 5ms", "drop 3 0 5%", "partition 0|2", "partition 0,1>3", "partition 0|2|0"} {
		_, err := l.Fault(testContext(t), words, 0)
		wantError(t, err, message.InvalidArgument)
		if words != "partition 0|2|0" {
			wantError(t, err, message.InvalidArgument, "`graph FILE cluster`")
		}
	}
	for _, words := range []string{"slow 1 2 5ms", "drop 1 0 5%", "partition 0,1|2,3", "partition 3,0>2", "partition 0|3|2"} {
		injectFault(t, l, words, 0)
	}
}

// Faults that could damage a persistent cluster's data require Config.Drills.
func TestDamagingFaultsNeedDrills(t *testing.T) {
	tmp := setUpProcesses(t)
	data := filepath.Join(tmp, "kept")
	for _, drills := range []bool{false, true} {
		l := start(t, Config{Nodes: 2, Data: data, Drills: drills})
		ctx := testContext(t)
		if err := l.Kill(ctx, 1); err != nil {
			t.Fatal(err)
		}
		_, full := l.Fault(ctx, "disk full 0", 0)
		_, corrupt := l.Corrupt(ctx, 1, 7)
		_, flip := l.Corrupt(ctx, 0, 7)
		if !drills {
			wantError(t, flip, message.Unsupported, "--drills", data)
			wantError(t, full, message.Unsupported, "--drills", data)
			wantError(t, corrupt, message.Unsupported, "--drills", data)
		} else if full != nil || corrupt != nil || flip != nil {
			t.Errorf("with leave: %v, %v, %v", full, corrupt, flip)
		}
		for _, words := range []string{"partition 0|1", "slow 0 1 5ms", "drop 0 1 5%", "disk slow 0 5ms", "clock 0 +1s"} {
			injectFault(t, l, words, 0)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCorrupt(t *testing.T) {
	tmp := setUpProcesses(t)
	l := start(t, Config{Nodes: 2})
	ctx := testContext(t)
	dir := filepath.Join(tempClusterDirs(t, tmp)[0], "node-1")
	_, err := l.Corrupt(ctx, 2, 7)
	wantError(t, err, message.NoSuchNode)
	if err := l.Kill(ctx, 1); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "LOCK"), bytes.Repeat([]byte("x"), 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	before := contents(t, dir)
	d, err := l.Corrupt(ctx, 1, 7)
	if err != nil || d.Seed != 7 || len(d.Flips) == 0 {
		t.Fatalf("%+v, %v", d, err)
	}
	for _, f := range d.Flips {
		before[f.File][f.Offset] ^= 1 << f.Bit
	}
	if !reflect.DeepEqual(before, contents(t, dir)) {
		t.Errorf("what changed is not what was said: %+v", d.Flips)
	}
	if drawn, err := l.Corrupt(ctx, 1, 0); err != nil || drawn.Seed == 0 || len(drawn.Flips) == 0 {
		t.Errorf("a drawn seed: %+v, %v", drawn, err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	_, err = l.Corrupt(ctx, 1, 7)
	wantError(t, err, message.InvalidArgument, "cannot read")
}

// Faults can also be managed through the control port.
func TestFaultsThroughControl(t *testing.T) {
	setUpProcesses(t)
	port, err := Listen(client.Options{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	l := start(t, Config{Nodes: 2})
	port.Serve(l)
	c, ctx := client.NewControl(port.Address(), client.Options{}), testContext(t)
	defer c.Close()
	f, err := c.Fault(ctx, "slow 0 1 50ms", time.Hour)
	if err != nil || f.ID != 1 || f.Fault != "slow 0 1 50ms" || f.LeftMS != time.Hour.Milliseconds() {
		t.Errorf("%+v, %v", f, err)
	}
	_, err = c.Fault(ctx, "slow 0 5 50ms", 0)
	wantError(t, err, message.NoSuchNode, "2 nodes")
	if f, err := c.Fault(ctx, "clock 0 +1s", 1); err != nil || f.LeftMS != 1 {
		t.Errorf("a nanosecond is rounded up, not to for ever: %+v, %v", f, err)
	}
	eventually(t, "the end of the short one", func() bool {
		all, err := c.Faults(ctx)
		return err == nil && len(all) == 1 && all[0].ID == 1
	})
	if ended, err := c.Heal(ctx, "slow"); err != nil || len(ended) != 1 || ended[0].ID != 1 {
		t.Errorf("%+v, %v", ended, err)
	}
	if all, err := c.Faults(ctx); err != nil || len(all) != 0 {
		t.Errorf("%+v, %v", all, err)
	}
	if err := c.Kill(ctx, 1); err != nil {
		t.Fatal(err)
	}
	if err := c.Return(ctx, 1, time.Hour); err != nil {
		t.Error(err)
	}
	if all, err := c.Faults(ctx); err != nil || len(all) != 1 || all[0].Fault != "kill 1" || all[0].LeftMS < 1 || state(l, 1).State != Dead {
		t.Errorf("%+v, %v", all, err)
	}
	d, err := c.Corrupt(ctx, 1, 7)
	if err != nil || d.Seed != 7 || len(d.Flips) == 0 {
		t.Errorf("%+v, %v", d, err)
	}
	if d, err := c.Corrupt(ctx, 0, 7); err != nil || d.Memory == nil {
		t.Errorf("a running node: %+v, %v", d, err)
	}
	for _, op := range []message.Op{message.FAULT, message.HEAL, message.CORRUPT} {
		m := message.New(op)
		m.Data = []byte(`{"fault":7}`)
		a, err := c.Call(ctx, m)
		if err == nil {
			err = a.Err()
		}
		wantError(t, err, message.InvalidArgument, op.String())
	}
	m := message.New(message.FAULT)
	m.Data = []byte(`{"fault":"clock 0 +1s","for_ms":9223372036854775807}`)
	if a, err := c.Call(ctx, m); err != nil || a.Status != message.InvalidArgument {
		t.Errorf("%v, %v", a, err)
	}
}

// A node that was killed or paused for a limited time returns automatically, unless a user brings it back first.
func TestScheduledReturn(t *testing.T) {
	setUpProcesses(t)
	var mu sync.Mutex
	var notices []string
	l := start(t, Config{Nodes: 4, Notice: func(s string) { mu.Lock(); defer mu.Unlock(); notices = append(notices, s) }})
	ctx := testContext(t)
	wantError(t, l.Return(ctx, 0, time.Hour), message.AlreadyAlive)
	wantError(t, l.Return(ctx, 9, time.Hour), message.NoSuchNode)
	pid := state(l, 1).Pid
	for _, err := range []error{l.Kill(ctx, 1), l.Pause(ctx, 2), l.Kill(ctx, 3)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	wantError(t, l.Return(ctx, 1, 0), message.InvalidArgument, "positive duration")
	if err := l.Return(ctx, 3, time.Hour); err != nil {
		t.Fatal(err)
	}
	all, err := l.Faults(ctx)
	if err != nil || len(all) != 3 || all[0] != (client.Fault{Kind: "kill", Fault: "kill 1"}) || all[1] != (client.Fault{Kind: "pause", Fault: "pause 2"}) || all[2].LeftMS < 1 {
		t.Errorf("%+v, %v", all, err)
	}
	if ended, err := l.Heal(ctx, ""); err != nil || len(ended) != 0 {
		t.Errorf("heal ended %+v, %v", ended, err)
	}
	if err := l.Revive(ctx, 3, false, nil); err != nil { // before its scheduled time
		t.Fatal(err)
	}
	for _, id := range []message.NodeID{1, 2} {
		if err := l.Return(ctx, id, time.Millisecond); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "all nodes to be alive", func() bool {
		return !slices.ContainsFunc(l.States(), func(s State) bool { return s.State != Alive })
	})
	if now := state(l, 1).Pid; now == pid {
		t.Errorf("node 1 is process %d as before", now)
	}
	if all, err := l.Faults(ctx); err != nil || len(all) != 0 {
		t.Errorf("%+v, %v", all, err)
	}
	// A scheduled return does not delay Close.
	if err := l.Pause(ctx, 2); err != nil {
		t.Fatal(err)
	}
	if err := l.Return(ctx, 2, time.Hour); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	if len(notices) != 0 {
		t.Errorf("it said %q", notices)
	}
}
