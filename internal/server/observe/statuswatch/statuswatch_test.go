package statuswatch

import (
	"context"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/server/observe/stats"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// fakeHost implements the part of service.Host that a Server uses.
type fakeHost struct {
	service.Host
	ctx   context.Context //nolint:containedctx // it stands for the node's lifetime
	tasks sync.WaitGroup
}

func (h *fakeHost) ID() message.NodeID            { return 0 }
func (h *fakeHost) Context() context.Context      { return h.ctx }
func (h *fakeHost) Directory() *message.Directory { return new(message.Directory) }
func (h *fakeHost) Go(f func()) bool              { h.tasks.Go(f); return true }

func newServer(ctx context.Context, t *testing.T, reportVotes func(bool)) *Server {
	h := &fakeHost{ctx: ctx}
	t.Cleanup(h.tasks.Wait)
	return New(h, Config{Stats: stats.New(), Status: func() message.NodeStatus { return message.NodeStatus{} }, ReportVotes: reportVotes})
}

func poll(p *Server, seen, ms uint64) <-chan *message.Message {
	m := message.New(message.PULSE)
	m.Value, m.Size = seen, ms
	answer := make(chan *message.Message, 1)
	p.handlePoll(m, func(a *message.Message) { answer <- a })
	return answer
}

// A node collects votes and samples only while somebody polls.
func TestIdleServerKeepsNothing(t *testing.T) {
	reporting := false
	p := newServer(t.Context(), t, func(on bool) { reporting = on })
	p.RecordVote(message.Vote{Company: 1, Term: 1})
	if p.votes != nil {
		t.Error("a vote was recorded before the first poll")
	}
	<-poll(p, 0, 0)
	p.RecordVote(message.Vote{Company: 1, Term: 2})
	tick := p.Service().Tick
	if tick(); len(p.votes) != 1 || p.windowStart == nil || !reporting {
		t.Errorf("while polled: %d votes, sample %v, reporting %v", len(p.votes), p.windowStart != nil, reporting)
	}
	p.lastPoll = p.lastPoll.Add(-idleAfter - time.Second)
	if tick(); p.active || p.votes != nil || p.windowStart != nil || reporting {
		t.Error("the server keeps collecting after the last poll")
	}
}

// Without a free slot, a poll that would wait is refused at once. Open polls end with the node.
func TestPollLimit(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	p := newServer(ctx, t, func(bool) {})
	seen := (<-poll(p, 0, 0)).Value
	var open []<-chan *message.Message
	for range maxPolls {
		open = append(open, poll(p, seen, 60_000))
	}
	if a := <-poll(p, seen, 60_000); a.Status != message.Busy {
		t.Errorf("one poll too many got %s", a)
	}
	if a := <-poll(p, 0, 60_000); a.Status != message.Done {
		t.Errorf("a poll that need not wait got %s", a)
	}
	stop()
	for _, answer := range open {
		if a := <-answer; a.Status != message.Unavailable {
			t.Fatalf("an open poll got %s when the node stopped", a)
		}
	}
}
