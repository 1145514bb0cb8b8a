//go:build long

package launcher

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

func TestAddAndRemoveNodes(t *testing.T) {
	setUpProcesses(t)
	data := t.TempDir()
	var r *fakeRegistry
	l := startWithRegistry(t, Config{Nodes: 2, Data: data}, &r)
	ctx := testContext(t)

	r.dropReply = true
	_, err := l.AddNode(ctx, "", nil)
	wantError(t, err, message.Unavailable, "lost")
	var steps []string
	n, err := l.AddNode(ctx, "", func(s string) { steps = append(steps, s) })
	if err != nil || n.ID != 2 || n.State != Alive || n.Pid == 0 || len(steps) != 3 {
		t.Fatalf("%+v, %v after %q; CLUSTER10: want node 2", n, err, steps)
	}
	c := nodeConfig(t, filepath.Join(data, "node-2"))
	if !c.Join || c.Settings.Nodes != 2 || len(c.Hosts) != 2 || c.ID != 2 {
		t.Errorf("%+v", c)
	}
	eventually(t, "the others know the address", func() bool {
		p := peersOf(filepath.Join(data, "node-0"))
		return len(p.Peers) == 3 && p.Peers[2].Address == n.Address
	})
	if err := l.Kill(ctx, 2); err != nil {
		t.Fatal(err)
	}
	if err := l.Revive(ctx, 2, false, nil); err != nil {
		t.Fatal(err)
	}
	if n, err := l.AddNode(ctx, "localhost", nil); err != nil || n.ID != 3 {
		t.Fatalf("%+v, %v", n, err)
	}
	_, err = l.AddNode(ctx, "alpha.example", nil)
	wantError(t, err, message.InvalidArgument, "alpha.example", "loopback")

	// The removal of node 1 continues after the caller stops waiting.
	short, cancel := context.WithCancel(ctx)
	_, err = l.RemoveNode(short, 1, func(text string) {
		if !strings.Contains(text, "node 1 still owns") {
			t.Errorf("progress %q", text)
		}
		cancel()
	})
	wantError(t, err, message.Canceled, "the removal continues", "node remove 1")
	pid := state(l, 1).Pid
	r.drain(1)
	s, err := l.RemoveNode(ctx, 1, nil)
	if err != nil || !s.Done || s.Of == 0 || running(pid) {
		t.Fatalf("%+v, %v", s, err)
	}
	if _, err := os.Stat(filepath.Join(data, "node-1")); !errors.Is(err, os.ErrNotExist) {
		t.Error("its files are still there:", err)
	}
	_, err = l.RemoveNode(ctx, 1, nil)
	wantError(t, err, message.NoSuchNode, "left")
	_, err = l.RemoveNode(ctx, 9, nil)
	wantError(t, err, message.NoSuchNode, "node 9")
	wantError(t, l.Kill(ctx, 1), message.NoSuchNode, "node 1 has left")
	wantError(t, l.Kill(ctx, 9), message.NoSuchNode, "0 to 3 except 1")
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}

	// The membership survives a restart.
	_, err = Start(ctx, Config{Nodes: 2, Data: data})
	wantError(t, err, message.InvalidArgument, "3 nodes", "created with 2, 2 added, 1 removed", "-n 3")
	l = startWithRegistry(t, Config{Nodes: 3, Data: data}, &r)
	var ids []message.NodeID
	for _, s := range l.States() {
		ids = append(ids, s.ID)
		if s.State != Alive {
			t.Errorf("%+v", s)
		}
	}
	if !slices.Equal(ids, []message.NodeID{0, 2, 3}) {
		t.Errorf("nodes %v", ids)
	}
	d := l.Directory()
	if len(d.Nodes) != 4 || !d.Nodes[1].Gone || d.Nodes[3].Address == "" {
		t.Errorf("%+v", d.Nodes)
	}
}

// A removal in progress resumes when the launcher is restarted.
func TestRemovalResumesAfterRestart(t *testing.T) {
	setUpProcesses(t)
	data := t.TempDir()
	var r *fakeRegistry
	l := startWithRegistry(t, Config{Nodes: 3, Data: data}, &r)
	ctx := testContext(t)
	if s, err := l.Remove(ctx, 2, false); err != nil || s.Done || s.Left == 0 || s.Note == "" {
		t.Fatalf("%+v, %v", s, err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	r.drain(2)
	l = startWithRegistry(t, Config{Data: data}, &r)
	eventually(t, "node 2 goes", func() bool { return len(l.States()) == 2 })
	for _, id := range []message.NodeID{1} {
		r.drain(id)
		if _, err := l.RemoveNode(ctx, id, nil); err != nil {
			t.Fatal(err)
		}
	}
	_, err := l.RemoveNode(ctx, 0, nil)
	wantError(t, err, message.InvalidArgument, "node 0: it is the last")
}

func TestAddAndRemoveThroughControl(t *testing.T) {
	setUpProcesses(t)
	control, err := Listen(client.Options{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer control.Close()
	var r *fakeRegistry
	l := startWithRegistry(t, Config{Nodes: 2, Control: control.Address()}, &r)
	control.Serve(l)
	shell := client.NewControl(control.Address(), client.Options{})
	defer shell.Close()
	ctx := testContext(t)
	n, err := shell.AddNode(ctx, "", nil)
	if err != nil || n.ID != 2 || n.Address == "" {
		t.Fatalf("%+v, %v", n, err)
	}
	told := ""
	s, err := shell.RemoveNode(ctx, 1, func(text string) {
		if told == "" {
			r.drain(1)
		}
		told = text
	})
	if err != nil || !s.Done || told == "" {
		t.Fatalf("%+v, %v; told %q", s, err, told)
	}
	none := client.NewControl("", client.Options{})
	_, err = none.AddNode(ctx, "", nil)
	wantError(t, err, message.Unsupported, "node --join")
}
