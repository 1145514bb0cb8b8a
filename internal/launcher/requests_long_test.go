//go:build long

package launcher

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"dmalloc/message"
)

// A duplicate request is not executed again, even while the original is in progress, and gets the same reply.
func TestRequestsAreDeduplicated(t *testing.T) {
	setUpProcesses(t)
	l := start(t, Config{Nodes: 3})
	ctx := testContext(t)
	answers := make(chan *message.Message, 8)
	for via := range message.NodeID(8) {
		l.handleRequest(requestFor(message.DIE, 2, 1), via%2, func(a *message.Message) { answers <- a })
	}
	for range 8 {
		if a := <-answers; a.Err() != nil || a.Value != message.FromLauncher {
			t.Errorf("CLUSTER12: %v", a)
		}
	}
	if err := l.Revive(ctx, 2, false, nil); err != nil {
		t.Fatal(err)
	}
	pid := state(l, 2).Pid
	if a := request(l, requestFor(message.DIE, 2, 1), message.NoNode); a.Err() != nil || state(l, 2).Pid != pid {
		t.Errorf("CLUSTER12: a late copy killed the next process: %v", a)
	}
	if a := request(l, requestFor(message.DIE, 2, 2), message.NoNode); a.Err() != nil || state(l, 2).State != Dead {
		t.Errorf("a new order is done: %v", a)
	}
	if a := request(l, requestFor(message.DIE, 2, 3), message.NoNode); a.Status != message.AlreadyDead {
		t.Errorf("%v", a)
	}
}

func TestRequestForAnotherCluster(t *testing.T) {
	setUpProcesses(t)
	l := start(t, Config{Nodes: 2})
	own, err := strconv.ParseUint(l.Settings().Cluster, 16, 64)
	if err != nil {
		t.Fatal(err)
	}
	m := requestFor(message.DIE, 1, 1)
	m.Token = own + 1
	if a := request(l, m, message.NoNode); a.Status != message.Forbidden || a.Value == message.FromLauncher || state(l, 1).State != Alive {
		t.Errorf("%v", a)
	}
	m.Token = own
	if a := request(l, m, message.NoNode); a.Err() != nil {
		t.Error(a)
	}
}

// A node forwards requests through its pipes. If it forwards a request to kill itself, it gets the reply first.
func TestRequestsThroughPipe(t *testing.T) {
	tmp := setUpProcesses(t)
	l := start(t, Config{Nodes: 3})
	dir := func(id string) string { return filepath.Join(tempClusterDirs(t, tmp)[0], "node-"+id) }
	by := func(node string, m *message.Message) (a *message.Message) {
		t.Helper()
		b, err := m.Append(nil)
		if err == nil {
			_ = os.Remove(filepath.Join(dir(node), "answer"))
			err = ReplaceFile(filepath.Join(dir(node), "order"), b)
		}
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the launcher's answer", func() bool {
			b, err := os.ReadFile(filepath.Join(dir(node), "answer"))
			if err == nil {
				a, err = message.Decode(b)
			}
			return err == nil
		})
		return a
	}
	if a := by("0", requestFor(message.DIE, 2, 1)); a.Err() != nil || state(l, 2).State != Dead {
		t.Errorf("%v, node 2 is %s", a, state(l, 2).State)
	}
	if a := by("0", requestFor(message.REVIVE, 2, 2)); a.Err() != nil || state(l, 2).State != Alive {
		t.Errorf("%v, node 2 is %s", a, state(l, 2).State)
	}
	if a := by("1", message.New(message.STATUS)); a.Err() != nil || len(a.Data) == 0 {
		t.Errorf("%v", a)
	}
	if a := by("1", requestFor(message.DIE, 1, 3)); a.Err() != nil {
		t.Errorf("%v", a)
	}
	back := requestFor(message.REVIVE, 1, 4)
	back.Data = message.JSON(message.ReturnRequest{AfterMS: 1})
	if a := request(l, back, message.NoNode); a.Err() != nil {
		t.Errorf("a node that is about to end can be told to come back: %v", a)
	}
	pid := state(l, 1).Pid
	eventually(t, "node 1 to end and to be back", func() bool { s := state(l, 1); return s.State == Alive && s.Pid != pid })
	for id := range message.NodeID(2) {
		if err := l.Kill(testContext(t), id); err != nil {
			t.Fatal(err)
		}
	}
	if a := by("2", requestFor(message.DIE, 2, 5)); a.Status != message.InvalidArgument {
		t.Errorf("LAUNCHER6: %v", a)
	}
}
