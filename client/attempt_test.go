package client

import (
	"context"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// manualCarrier is a Carrier that records its requests and lets the test decide when to reply, as on a very slow link.
type manualCarrier struct {
	mu   sync.Mutex
	sent []sentCopy
	more chan struct{}
}

type sentCopy struct {
	to        message.NodeID
	m         message.Message
	sink      transport.Sink
	tag       uint64
	forgotten bool
}

func (s sentCopy) done(a *message.Message, err error) { s.sink.Done(s.tag, a, err) }

func (f *manualCarrier) Ask(to message.NodeID, m *message.Message, s transport.Sink, tag uint64) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent = append(f.sent, sentCopy{to: to, m: *m, sink: s, tag: tag})
	select {
	case f.more <- struct{}{}:
	default:
	}
	return uint64(len(f.sent))
}

func (f *manualCarrier) Forget(id uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent[id-1].forgotten = true
}

func (f *manualCarrier) Heard(message.NodeID) time.Time  { return time.Time{} }
func (f *manualCarrier) SetDirectory(*message.Directory) {}
func (f *manualCarrier) writes(to message.NodeID) (all []sentCopy) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.sent {
		if s.m.Op == message.WRITE && s.to == to {
			all = append(all, s)
		}
	}
	return all
}

// begin starts a write in the background, and returns once node to has received the given number of copies.
func (f *manualCarrier) begin(t *testing.T, ctx context.Context, to message.NodeID, copies int) (end chan error) {
	h := New(Config{Carrier: f, Directory: threeNodes(), Attempt: time.Millisecond})
	end = make(chan error, 1)
	go func() {
		_, err := h.WriteAt(ctx, []byte("x"), message.HeapBase+message.PageSize)
		end <- err
	}()
	for len(f.writes(to)) < copies {
		select {
		case <-f.more:
		case err := <-end:
			t.Fatalf("the write ended early: %v", err)
		}
	}
	return end
}

// A reply is accepted even if the client has tried all other owners since.
func TestLateReplyIsAccepted(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	f := &manualCarrier{more: make(chan struct{}, 1)}
	end := f.begin(t, ctx, 2, 1) // nodes 0 and 1 gave no sign of life
	first := f.writes(0)[0]
	if first.forgotten {
		t.Fatal("the first attempt was abandoned")
	}
	first.done(serve(&first.m), nil)
	if err := <-end; err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.sent {
		if s.to != 0 && !s.forgotten {
			t.Errorf("the attempt at node %s is still in flight", s.to)
		}
	}
}

// The attempts in flight to a silent node are bounded, and share one sequence number.
func TestCopiesAreBounded(t *testing.T) {
	ctx := manualDeadline{t.Context(), make(chan struct{})}
	f := &manualCarrier{more: make(chan struct{}, 1)}
	end := f.begin(t, ctx, 0, maxAttemptsPerNode+1)
	all := f.writes(0)
	open := 0
	for _, s := range all {
		if s.m.Seq != all[0].m.Seq {
			t.Errorf("copies have the numbers %d and %d", all[0].m.Seq, s.m.Seq)
		}
		if !s.forgotten {
			open++
		}
	}
	if open > maxAttemptsPerNode {
		t.Errorf("%d attempts are in flight to one node", open)
	}
	close(ctx.expired)
	if err := <-end; message.CodeOf(err) != message.Unavailable {
		t.Errorf("%v", err)
	}
}

// manualDeadline is a context whose deadline passes when the test decides, however slow the machine is.
type manualDeadline struct {
	context.Context
	expired chan struct{}
}

func (e manualDeadline) Done() <-chan struct{} { return e.expired }

func (e manualDeadline) Err() error {
	select {
	case <-e.expired:
		return context.DeadlineExceeded
	default:
		return nil
	}
}
