package launcher

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"dmalloc/message"
)

// request sends a client request to l through a node's pipe, or through the control port for NoNode, and waits for the reply.
func request(l *Launcher, m *message.Message, via message.NodeID) *message.Message {
	got := make(chan *message.Message, 1)
	l.handleRequest(m, via, func(a *message.Message) { got <- a })
	return <-got
}

// requestFor returns a request about a node, from client 7 with the given sequence number.
func requestFor(op message.Op, id message.NodeID, seq uint64) *message.Message {
	m := message.New(op)
	m.Value, m.Client, m.Seq = uint64(id), message.ClientID{7}, seq
	return m
}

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

// The table evicts old replies, but never a request in progress.
func TestRequestTableEviction(t *testing.T) {
	d := newRequestTable()
	hold, began := make(chan struct{}), make(chan struct{})
	first := requestFor(message.DIE, 0, 1)
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.once(first, func() *message.Message { close(began); <-hold; return first })
	}()
	<-began
	for seq := range uint64(2 * maxCachedReplies) {
		m := requestFor(message.DIE, 0, seq+2)
		d.once(m, func() *message.Message { return m })
	}
	if len(d.byID) != maxCachedReplies || len(d.ids) != maxCachedReplies || d.byID[requestID{first.Client, 1}] == nil {
		t.Errorf("%d and %d are kept, the one under way: %v", len(d.byID), len(d.ids), d.byID[requestID{first.Client, 1}])
	}
	close(hold)
	<-done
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

// The queue of unread replies is bounded, and keeps the newest ones.
func TestQueuedRepliesAreBounded(t *testing.T) {
	f := &stdinWriter{wake: make(chan struct{}, 1)}
	for i := range 3 * maxQueuedReplies {
		f.putReply(strconv.Itoa(i))
	}
	if len(f.replies) != maxQueuedReplies || !slices.Contains(f.replies, strconv.Itoa(3*maxQueuedReplies-1)) {
		t.Errorf("%d wait: %v", len(f.replies), f.replies)
	}
}

// A pipe delivers each reply to its caller, and a call ends with its context.
func TestPipe(t *testing.T) {
	p := NewPipe()
	go func() {
		for e := range p.Events() {
			m, err := message.Decode(e.Order.Message)
			if err != nil || m.Value == 9 {
				continue // lost
			}
			a := m.Answer(message.Done, m.Op.String())
			b, _ := a.Append(nil)
			p.DeliverReply(PipeMessage{e.Order.Number, b})
			p.DeliverReply(PipeMessage{e.Order.Number, b}) // a duplicate is harmless
		}
	}()
	for _, op := range []message.Op{message.DIE, message.PAUSE} {
		if a, err := p.Call(testContext(t), message.New(op)); err != nil || a.Text != op.String() {
			t.Errorf("%v, %v", a, err)
		}
	}
	ctx, cancel := context.WithTimeout(testContext(t), time.Millisecond)
	defer cancel()
	_, err := p.Call(ctx, requestFor(message.DIE, 9, 1))
	wantError(t, err, message.Timeout, "the outcome is unknown")
	long := message.New(message.FAULT)
	long.Data = make([]byte, maxPipeRequest)
	_, err = p.Call(testContext(t), long)
	wantError(t, err, message.InvalidArgument, "shorten it")
	if len(p.waiting) != 0 {
		t.Errorf("%d are still waited for", len(p.waiting))
	}
	close(p.events)
}
