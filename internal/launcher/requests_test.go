package launcher

import (
	"context"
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
