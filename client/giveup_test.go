package client

import (
	"context"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

type scripted = map[message.NodeID]func(m *message.Message) *message.Message

func refusing(code message.Code, text string) func(m *message.Message) *message.Message {
	return func(m *message.Message) *message.Message { return m.Answer(code, text) }
}

// The client blames a leader or a majority only when it has evidence.
func TestDeadlineBlamesOnlyWithEvidence(t *testing.T) {
	const (
		nobody = message.NoNode
		rounds = 16 // requests, enough to ask every owner
	)
	for name, c := range map[string]struct {
		nodes scripted
		asks  int32 // the deadline passes when the nodes have received so many requests
		code  message.Code
		says  string
	}{
		"less time than an answer":  {scripted{0: silent}, 1, message.Timeout, "timed out while waiting for company 1; the outcome is unknown; allow more time"},
		"redirected to the leader":  {scripted{0: redirectTo(2), 2: silent}, 2, message.Timeout, "the outcome is unknown"},
		"one follower knows nobody": {scripted{0: redirectTo(nobody), 1: silent}, 2, message.Timeout, "the outcome is unknown"},
		"one follower is dead":      {scripted{1: silent}, 1, message.Timeout, "node 0 did not respond"},
		"the queue is full":         {scripted{0: refusing(message.Busy, "the queue is full"), 1: redirectTo(0), 2: redirectTo(0)}, rounds, message.Unavailable, "could not serve the request (the queue is full)"},
		"nobody leads":              {scripted{0: redirectTo(nobody), 1: redirectTo(nobody), 2: redirectTo(nobody)}, rounds, message.Unavailable, "has no leader; nothing was changed"},
		"they name each other":      {scripted{0: redirectTo(1), 1: redirectTo(0), 2: redirectTo(0)}, rounds, message.Unavailable, "has no leader"},
		"the leader is frozen":      {scripted{0: silent, 1: redirectTo(0), 2: redirectTo(0)}, rounds, message.Unavailable, "node 0 did not respond"},
		"the leader has a reason":   {scripted{0: refusing(message.Unavailable, "the disk is full"), 1: redirectTo(0), 2: redirectTo(0)}, rounds, message.Unavailable, "the disk is full"},
		"two are dead":              {scripted{0: redirectTo(nobody)}, rounds, message.Unavailable, "company 1 is unavailable: 2 of its 3 owners are unreachable (nodes 1 and 2); nothing was changed"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := manualDeadline{t.Context(), make(chan struct{})}
				var asks atomic.Int32
				for id, node := range c.nodes {
					c.nodes[id] = func(m *message.Message) *message.Message {
						if m.Op == message.WRITE && asks.Add(1) == c.asks {
							close(ctx.expired)
						}
						return node(m)
					}
				}
				h, _ := open(t, c.nodes)
				if c.asks < rounds {
					h.RPC.Config.Attempt = time.Hour // no node seems silent, however slow this machine is
				}
				_, err := h.WriteAt(ctx, []byte("x"), message.HeapBase+message.PageSize)
				if message.CodeOf(err) != c.code || !strings.Contains(err.Error(), c.says) {
					t.Errorf("%s: %v", message.CodeOf(err), err)
				}
			})
		})
	}
}

// Without its age, a retry whose reply was evicted would be applied again.
func TestRetryStatesItsAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := open(t, scripted{1: redirectTo(0), 2: redirectTo(0), 0: func(m *message.Message) *message.Message {
			if m.Attempt.Age < 1000 {
				return silent(m)
			}
			return m.Answer(message.TooOld, "")
		}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := h.WriteAt(ctx, []byte("x"), message.HeapBase+message.PageSize); message.CodeOf(err) != message.TooOld {
			t.Errorf("got %v, want TooOld", err)
		}
	})
}

// The node's answer to a job that ran out of time arrives just after the caller's deadline.
func TestJobReportsCauseAfterDeadline(t *testing.T) {
	ctx := manualDeadline{t.Context(), make(chan struct{})}
	f := &manualCarrier{more: make(chan struct{}, 1)}
	h := New(Config{Carrier: f, Directory: threeNodes(), Attempt: time.Hour})
	end := make(chan error, 1)
	go func() { _, err := h.RunJob(ctx, message.JobRequest{Job: "sum"}); end <- err }()
	for i := range 2 { // a liveness probe, and the job
		<-f.more
		f.mu.Lock()
		s := f.sent[i]
		f.mu.Unlock()
		if s.m.Op != message.JOB {
			s.done(serve(&s.m), nil)
			continue
		}
		close(ctx.expired)
		runtime.Gosched()
		s.done(s.m.Answer(message.Unavailable, "company 1 has no majority"), nil)
	}
	if err := <-end; message.CodeOf(err) != message.Unavailable {
		t.Errorf("%s: %v", message.CodeOf(err), err)
	}
}

func TestOversizedRequestIsNotSent(t *testing.T) {
	var sent atomic.Int32
	count := func(m *message.Message) *message.Message {
		if len(m.Data) > message.MaxData {
			sent.Add(1)
		}
		return serve(m)
	}
	h, _ := open(t, scripted{0: count, 1: count, 2: count})
	large := make([]byte, message.MaxData+1)
	_, toNode := h.SQL(t.Context(), string(large))
	m := message.New(message.CHANGE)
	m.Data = large
	for _, err := range []error{toNode, h.RPC.ChangeDirectory(t.Context(), m)} {
		if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), "too large") || !strings.Contains(err.Error(), "1 MiB") {
			t.Errorf("%s: %v", message.CodeOf(err), err)
		}
	}
	if sent.Load() > 0 || h.InDoubt() != 0 {
		t.Errorf("%d were sent, and %d are in doubt", sent.Load(), h.InDoubt())
	}
}
