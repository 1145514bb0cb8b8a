package client

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/transport"
	"dmalloc/message"
)

// scriptedCarrier is a Carrier whose nodes are functions. A node whose function returns nil is silent.
type scriptedCarrier struct {
	mu    sync.Mutex
	nodes map[message.NodeID]func(m *message.Message) *message.Message
	heard map[message.NodeID]time.Time
	asked []message.NodeID
	seqs  []uint64
}

var errGone = errors.New("connection refused")

func (s *scriptedCarrier) Ask(to message.NodeID, m *message.Message, sink transport.Sink, tag uint64) uint64 {
	s.mu.Lock()
	f := s.nodes[to]
	if m.Op.Logged() {
		s.asked = append(s.asked, to)
		s.seqs = append(s.seqs, m.Seq)
	}
	s.mu.Unlock()
	if f == nil {
		sink.Done(tag, nil, refused{errGone})
		return 0
	}
	c := *m
	if a := f(&c); a != nil {
		s.mu.Lock()
		s.heard[to] = time.Now()
		s.mu.Unlock()
		sink.Done(tag, a, nil)
	}
	return 0
}

func (s *scriptedCarrier) Forget(uint64) {}

// refused is a link error after which certainly nothing was sent.
type refused struct{ error }

func (refused) MaybeSent() bool { return false }

func (s *scriptedCarrier) Heard(to message.NodeID) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.heard[to]
}

func (s *scriptedCarrier) SetDirectory(*message.Directory) {}

func redirectTo(n message.NodeID) func(m *message.Message) *message.Message {
	return func(m *message.Message) *message.Message {
		a := m.Answer(message.NotLeader, "")
		a.Final, a.Term = n, 5
		return a
	}
}

func serve(m *message.Message) *message.Message {
	a := m.Answer(message.Done, "")
	a.Address, a.Index, a.Term = message.HeapBase+message.PageSize, 7, 6
	return a
}

func threeNodes() *message.Directory {
	d := &message.Directory{Epoch: 1}
	for i := range message.NodeID(3) {
		d.Nodes = append(d.Nodes, message.Node{ID: i})
	}
	for id := range message.CompanyID(2) {
		d.Companies = append(d.Companies, message.Company{ID: id, Base: id.Base(), Limit: id.Limit(), Capacity: 1 << 20,
			Owners: []message.Owner{{Node: 0, Replica: 1}, {Node: 1, Replica: 2}, {Node: 2, Replica: 3}}})
	}
	return d
}

func open(t *testing.T, nodes map[message.NodeID]func(m *message.Message) *message.Message) (*Heap, *scriptedCarrier) {
	s := &scriptedCarrier{nodes: nodes, heard: map[message.NodeID]time.Time{}}
	h := New(Config{Carrier: s, Directory: threeNodes(), Attempt: 20 * time.Millisecond})
	return h, s
}

func silent(*message.Message) *message.Message { return nil }

// A wrong or dead leader causes a redirect, not an error, and the request keeps its sequence number.
func TestFindsTheLeader(t *testing.T) {
	for name, c := range map[string]struct {
		nodes map[message.NodeID]func(m *message.Message) *message.Message
		last  message.NodeID
	}{
		"first leads":                    {map[message.NodeID]func(m *message.Message) *message.Message{0: serve}, 0},
		"redirected":                     {map[message.NodeID]func(m *message.Message) *message.Message{0: redirectTo(2), 2: serve}, 2},
		"first is dead":                  {map[message.NodeID]func(m *message.Message) *message.Message{1: redirectTo(2), 2: serve}, 2},
		"first is frozen":                {map[message.NodeID]func(m *message.Message) *message.Message{0: silent, 1: serve}, 1},
		"follower names the dead leader": {map[message.NodeID]func(m *message.Message) *message.Message{0: silent, 1: redirectTo(0), 2: serve}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			h, s := open(t, c.nodes)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if _, err := h.WriteAt(ctx, []byte("x"), message.HeapBase+message.PageSize); err != nil {
				t.Fatal(err)
			}
			if got := s.asked[len(s.asked)-1]; got != c.last {
				t.Errorf("asked %v", s.asked)
			}
			for _, seq := range s.seqs {
				if seq != s.seqs[0] {
					t.Errorf("the request changed its number: %v", s.seqs)
				}
			}
			n := len(s.asked)
			if _, err := h.WriteAt(ctx, []byte("x"), message.HeapBase+message.PageSize); err != nil {
				t.Fatal(err)
			}
			if len(s.asked) != n+1 || s.asked[n] != c.last {
				t.Errorf("the leader was not remembered: %v", s.asked)
			}
		})
	}
}

func TestWaitsOutAnElection(t *testing.T) {
	var mu sync.Mutex
	n := 0
	h, _ := open(t, map[message.NodeID]func(m *message.Message) *message.Message{
		0: func(m *message.Message) *message.Message {
			mu.Lock()
			defer mu.Unlock()
			if n++; n < 5 {
				return m.Answer(message.Retry, "election")
			}
			return serve(m)
		}})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if _, err := h.WriteAt(ctx, []byte("x"), message.HeapBase+message.PageSize); err != nil {
		t.Fatal(err)
	}
}

// When no owner can serve a request, the error reports whether it may have been applied.
func TestErrorReportsOutcome(t *testing.T) {
	for name, c := range map[string]struct {
		nodes map[message.NodeID]func(m *message.Message) *message.Message
		code  message.Code
		says  string
	}{
		"all dead: nothing was sent":        {nil, message.Unavailable, "nothing was changed"},
		"leader died: outcome unknown":      {map[message.NodeID]func(m *message.Message) *message.Message{0: silent}, message.Unavailable, "the outcome is unknown"},
		"nobody leads: nothing was changed": {map[message.NodeID]func(m *message.Message) *message.Message{0: redirectTo(message.NoNode), 1: redirectTo(message.NoNode), 2: redirectTo(message.NoNode)}, message.Unavailable, "nothing was changed"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, _ := open(t, c.nodes)
				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
				defer cancel()
				_, err := h.WriteAt(ctx, []byte("x"), message.HeapBase+message.PageSize)
				if message.CodeOf(err) != c.code || !strings.Contains(err.Error(), c.says) {
					t.Errorf("%v", err)
				}
			})
		})
	}
}

// The refusal of a retransmission says nothing about the first attempt, which the node may still be working on.
func TestCancelWithAnAttemptInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writes := 0
		holdsFirstWrite := func(m *message.Message) *message.Message {
			if m.Op != message.WRITE {
				return nil
			}
			writes++
			if writes == 1 {
				return nil
			}
			return m.Answer(message.Busy, "")
		}
		h, carrier := open(t, map[message.NodeID]func(m *message.Message) *message.Message{0: holdsFirstWrite})
		carrier.heard[0] = time.Now().Add(time.Minute) // the node never seems silent
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		h.SetTrace(func(e Event) {
			if e.Message != nil && e.Message.Status == message.Busy {
				cancel()
			}
		})

		_, err := h.WriteAt(ctx, []byte("x"), message.HeapBase+message.PageSize)
		if err == nil || !strings.Contains(err.Error(), "the outcome is unknown") {
			t.Errorf("WriteAt = %v, want an unknown outcome", err)
		}
	})
}

func TestCancel(t *testing.T) {
	h, _ := open(t, map[message.NodeID]func(m *message.Message) *message.Message{0: silent, 1: silent, 2: silent})
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(30*time.Millisecond, cancel)
	if _, err := h.WriteAt(ctx, []byte("x"), message.HeapBase+message.PageSize); message.CodeOf(err) != message.Canceled {
		t.Errorf("%v", err)
	}
}

// A request that is too far ahead of a slow one, such as a queued lock acquisition, succeeds once that has ended.
func TestRetryAcknowledgesNewReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := open(t, map[message.NodeID]func(m *message.Message) *message.Message{0: func(m *message.Message) *message.Message {
			if m.Seq != m.Low {
				return m.Answer(message.Busy, "the window is full")
			}
			return serve(m)
		}})
		slow := h.RPC.BeginTxn().Seq
		time.AfterFunc(500*time.Millisecond, func() { h.RPC.EndSeq(slow) })
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := h.WriteAt(ctx, []byte("x"), message.HeapBase+message.PageSize); err != nil {
			t.Fatal(err)
		}
	})
}

// These are limits of packages rpc and runs.
const (
	retainFor          = 512
	maxAttemptsPerNode = 4
	maxLateBlocks      = 64
)

// reopen returns another client of the nodes of h, with further settings.
func reopen(h *Heap, cfg Config) *Heap {
	old := h.RPC.Config
	cfg.Carrier, cfg.Directory, cfg.Home, cfg.Attempt = old.Carrier, old.Directory, old.Home, old.Attempt
	return New(cfg)
}
