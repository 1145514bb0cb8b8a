package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

func changeOfSize(size int) *message.Message {
	m := message.New(message.CHANGE)
	m.Data = make([]byte, size)
	return m
}

// codeOfCall returns the status of the reply to m, or the code of the error.
func codeOfCall(t *testing.T, client *Transport, to message.NodeID, m *message.Message) message.Code {
	result := make(chan message.Code, 1)
	client.Ask(to, m, Funcs(nil, func(a *message.Message, err error) {
		if err != nil {
			result <- message.CodeOf(err)
		} else {
			result <- a.Status
		}
	}), 0)
	return receive(t, result, "a reply")
}

// claimed returns the bytes that large requests hold of a node's budget.
func claimed(node *Transport) (bytes int64) {
	for i := range node.large {
		bytes += node.large[i].bytes.Load()
	}
	return bytes
}

// exhaust claims the budget for frames of the given length, except the space for one.
func exhaust(node *Transport, length int) (release func()) {
	var claims []*largeClaim
	for claim := node.large.claim(int64(length)); claim != nil; claim = node.large.claim(int64(length)) {
		claims = append(claims, claim)
	}
	claims[0].release()
	return func() {
		for _, claim := range claims {
			claim.release()
		}
	}
}

// TRANSPORT19. Node 0 serves the requests itself, or relays them to node 1.
func TestLargeRequestsShareABudget(t *testing.T) {
	sizes := []int{100, maxSmallFrame + 1, message.MaxTxBytes, maxOrdinaryFrame + 1} // a small one, and one of each class
	ignore := Funcs(nil, func(*message.Message, error) {})
	for _, to := range []message.NodeID{0, 1} {
		for _, size := range sizes[1:] {
			var held heldRequests
			w := newNetwork(t, 2, nil, func(cfg *Config) { cfg.Handle = held.handle })
			first, second := w.client(t, 0), w.client(t, 0)
			for _, client := range []*Transport{first, second} {
				client.SetTopology(2, []message.Edge{{A: 0, B: 1}})
			}
			release := exhaust(w.nodes[0], size)

			first.Ask(to, changeOfSize(size), ignore, 0)
			eventually(t, "the first large request arrives", func() bool { return held.count() == 1 })
			if got := codeOfCall(t, second, to, changeOfSize(size)); got != message.Busy {
				t.Errorf("a second request of %d bytes for node %s got %s, want Busy", size, to, got)
			}

			for _, other := range sizes {
				if other != size {
					second.Ask(to, changeOfSize(other), ignore, 0)
				}
			}
			eventually(t, "the requests of other sizes arrive", func() bool { return held.count() == len(sizes) })

			held.mu.Lock()
			for _, reply := range held.held {
				reply()
			}
			held.mu.Unlock()
			release()
			eventually(t, "the replies free the budget", func() bool { return claimed(w.nodes[0]) == 0 })
		}
	}
}

func TestRequestWithoutReplyLosesItsClaim(t *testing.T) {
	var node atomic.Pointer[Transport]
	left := make(chan int64, 1)
	w := newNetwork(t, 1, nil, func(cfg *Config) {
		cfg.Handle = func(_ context.Context, _ Peer, _ *message.Message, reply func(*message.Message)) {
			reply(nil)
			left <- claimed(node.Load())
		}
	})
	node.Store(w.nodes[0])

	w.client(t, 0).Ask(0, changeOfSize(message.MaxData), Funcs(nil, func(*message.Message, error) {}), 0)
	if got := receive(t, left, "the request"); got != 0 {
		t.Errorf("%d bytes are still claimed, want 0", got)
	}
}

func TestStalledLargeRequestLosesItsClaim(t *testing.T) {
	w := newNetwork(t, 1, nil, func(cfg *Config) { cfg.Limits.WriteTimeout = 100 * time.Millisecond })
	client := dialRaw(t, w.peers[0].Address)
	client.handshake(clientHello())
	client.send(binary.LittleEndian.AppendUint32(nil, maxMessageFrame))

	node := w.nodes[0]
	eventually(t, "the connection is closed", func() bool { return stat(node, slowClosed) == 1 })
	eventually(t, "the budget is free", func() bool { return claimed(node) == 0 })
}

func TestSlowRequestYieldsOnlyToRefusedOnes(t *testing.T) {
	for _, x := range []struct {
		bytesPerSecond int
		othersRefused  bool
		wantClosed     bool
	}{
		{bytesPerSecond: 1},
		{bytesPerSecond: 1, othersRefused: true, wantClosed: true},
		{bytesPerSecond: 8 << 10, othersRefused: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			const patience = 10 * time.Second
			var use classUse
			var closed atomic.Bool
			timer := time.AfterFunc(patience, func() { closed.Store(true) })
			defer timer.Stop()

			r := newWatchedReader(bytes.NewReader(make([]byte, message.MaxData)), timer, patience, &use)
			for range 60 {
				time.Sleep(time.Second)
				if x.othersRefused {
					use.refusals.Add(1)
				}
				if _, err := r.Read(make([]byte, x.bytesPerSecond)); err != nil {
					t.Fatal(err)
				}
			}
			if closed.Load() != x.wantClosed {
				t.Errorf("%+v: closed is %v", x, closed.Load())
			}
		})
	}
}

// TRANSPORT19. The handlers of long replies wait, as they do for a disk.
func TestFewHandlersBuildLongReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Int32
		diskReady := make(chan struct{})
		node, err := New(Config{Handle: func(context.Context, Peer, *message.Message, func(*message.Message)) {
			running.Add(1)
			<-diskReady
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		arrive := func(from message.NodeID, op message.Op, size uint64) {
			c := &conn{t: node, node: from}
			go c.handleInTurn(Peer{}, &inboundRequest{c: c, m: message.Message{Op: op, Size: size}})
			synctest.Wait()
		}

		const clients = 100
		for range clients / 2 {
			arrive(message.NoNode, message.REGGET, message.MaxData)
			arrive(message.NoNode, message.READ, message.MaxData)
		}
		if got := running.Load(); got != maxReplyBuilders {
			t.Errorf("%d handlers build long replies, want %d", got, maxReplyBuilders)
		}

		arrive(message.NoNode, message.READ, 8)
		arrive(1, message.REGGET, message.MaxData)
		if got := running.Load() - maxReplyBuilders; got != 2 {
			t.Errorf("of a small read and a node's read, %d have begun, want both", got)
		}

		close(diskReady)
		synctest.Wait()
		if got := running.Load(); got != clients+2 {
			t.Errorf("%d requests were handled, want %d", got, clients+2)
		}
	})
}
