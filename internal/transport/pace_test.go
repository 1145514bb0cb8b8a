package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/memnet"
	"dmalloc/message"
)

const megabit = 125_000 // bytes a second

// farClient is a client behind a slow link, and the nodes that it is connected to.
type farClient struct {
	*Transport
	host    *memnet.Host
	nodes   []*Transport
	handled atomic.Int64 // requests that have reached a node
}

// newFarClient starts nodes that answer a request with Size bytes, or else with its own data.
func newFarClient(t *testing.T, nodes int, link memnet.Link) *farClient {
	network := memnet.New()
	c := &farClient{host: network.NewHostBehind(link)}
	handle := func(_ context.Context, _ Peer, m *message.Message, reply func(*message.Message)) {
		c.handled.Add(1)
		a := m.Answer(message.Done, "")
		if m.Value == echoed {
			a.Data = m.Data
		} else {
			a.Data = make([]byte, m.Size)
		}
		reply(a)
	}

	peers := map[message.NodeID]Peer{}
	for id := range message.NodeID(nodes) {
		l, err := network.NewHost().Listen(0)
		if err != nil {
			t.Fatal(err)
		}
		c.nodes = append(c.nodes, start(t, Config{Self: id, Cluster: testCluster, Listener: l, Handle: handle}))
		peers[id] = Peer{Address: l.Addr().String()}
	}
	c.Transport = start(t, Config{Self: message.NoNode, Dial: c.host.Dial})
	c.SetPeers(peers)
	for id := range peers {
		mustCall(t, c.Transport, id, transfer(0, 0))
	}
	c.handled.Store(0)
	return c
}

const echoed = 1

// transfer returns a request that has up bytes, and whose reply has down bytes.
func transfer(up, down int) *message.Message {
	m := message.New(message.TEST)
	m.Data = make([]byte, up)
	m.Size = uint64(down)
	return m
}

// directions are the sizes of a request and its reply, as multiples of some size.
var directions = map[string]struct{ up, down int }{"up": {1, 0}, "down": {0, 1}, "both": {1, 1}}

// TRANSPORT21. Without pacing, the backlog is 12 s at 1 Mbit/s.
func TestTransfersKeepTheRoutersQueueShort(t *testing.T) {
	for name, d := range directions {
		for _, nodes := range []int{1, 5} {
			for _, link := range []memnet.Link{
				{Bandwidth: megabit, Burst: 1500, Delay: 10 * time.Millisecond},
				{Bandwidth: 20 * megabit, Burst: 32 << 10, Delay: 10 * time.Millisecond},
				{Bandwidth: 4 * megabit, Burst: 1500, Delay: 300 * time.Millisecond}, // a satellite
			} {
				t.Run(fmt.Sprint(name, " ", nodes, " ", link), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { checkPacing(t, nodes, link, d.up, d.down) })
				})
			}
		}
	}
}

func checkPacing(t *testing.T, nodes int, link memnet.Link, up, down int) {
	const seconds, callersPerNode = 30, 4
	c := newFarClient(t, nodes, link)
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer cancel()
	for i := range nodes * callersPerNode {
		callers.Go(func() {
			for ctx.Err() == nil {
				_, err := c.Call(ctx, message.NodeID(i%nodes), transfer(up*message.MaxData, down*message.MaxData), nil)
				if err != nil && ctx.Err() == nil {
					t.Errorf("a transfer failed: %v", err)
					return
				}
			}
		})
	}

	var worst time.Duration
	for range seconds * 10 {
		time.Sleep(100 * time.Millisecond)
		worst = max(worst, c.host.Backlog())
	}
	sent, received := c.host.Carried()
	use := float64(sent+received) / float64(seconds*link.Bandwidth)
	wantUse := 0.85
	if up == down { // the directions share one delay, so they take turns, and each turn starts with a small window
		wantUse = 0.7
	}
	t.Logf("a backlog of %v, at %.0f%% of the link", worst, 100*use)
	if worst > 2*time.Second || use < wantUse {
		t.Errorf("the backlog reached %v at %.0f%% of the link, want at most 2s and at least %.0f%%", worst, 100*use, 100*wantUse)
	}
}

// TRANSPORT22.
func TestAbandonedFramesLeaveTheQueue(t *testing.T) {
	for name, d := range directions {
		for _, load := range []struct{ count, size int }{{20, message.MaxData}, {400, 20_000}, {4000, 2000}} {
			t.Run(fmt.Sprint(name, " ", load), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newFarClient(t, 1, memnet.Link{Bandwidth: megabit, Burst: 1500, Delay: 10 * time.Millisecond})
					var ids []uint64
					for range load.count {
						m := transfer(d.up*load.size, d.down*load.size)
						ids = append(ids, c.Ask(0, m, Funcs(nil, func(*message.Message, error) {}), 0))
					}
					time.Sleep(3 * time.Second)
					for _, id := range ids {
						c.Forget(id)
					}

					begin := time.Now()
					mustCall(t, c.Transport, 0, transfer(8, 8))
					if took := time.Since(begin); took > 2*time.Second {
						t.Errorf("a short request took %v after the others were abandoned, want at most 2s", took)
					}
					synctest.Wait()
					if held := c.nodes[0].replies.used.Load(); held != 0 || stat(c.Transport, dials) != 1 {
						t.Errorf("the node still counts %d bytes, after %d dials; want none, on the first connection",
							held, stat(c.Transport, dials))
					}
				})
			})
		}
	}
}

// A write to a register forgets its request to the last replica, which should still get it.
func TestForgottenRequestArrivesUnlessTheQueueIsBackedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFarClient(t, 1, memnet.Link{Bandwidth: 50 * megabit, Burst: 1500, Delay: 10 * time.Millisecond})
		c.Forget(c.Ask(0, transfer(200_000, 0), Funcs(nil, nil), 0))
		time.Sleep(time.Second)
		if got := c.handled.Load(); got != 1 {
			t.Errorf("%d requests arrived, want 1", got)
		}
	})
}

func TestUrgentRequestOvertakesTransfers(t *testing.T) {
	for name, d := range directions {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFarClient(t, 1, memnet.Link{Bandwidth: megabit, Burst: 1500, Delay: 10 * time.Millisecond})
				for range 8 {
					c.Start(0, transfer(d.up*message.MaxData, d.down*message.MaxData), nil, func(*message.Message, error) {})
				}
				time.Sleep(10 * time.Second)

				begin := time.Now()
				done := make(chan error)
				c.Ask(0, transfer(8, 8), Urgent(Funcs(nil, func(_ *message.Message, err error) { done <- err })), 0)
				if err := <-done; err != nil || time.Since(begin) > 1500*time.Millisecond {
					t.Errorf("the urgent request ended with %v after %v, want a reply within 1.5s", err, time.Since(begin))
				}
			})
		})
	}
}

// Whatever is divided, dropped or sent ahead, each request that is still awaited gets its own bytes back, in order.
func TestPacedConnectionKeepsFramesWhole(t *testing.T) {
	type step struct {
		Size   int
		Urgent bool
		Pause  time.Duration
		Forget int // an earlier step, if it is not negative
	}
	steps := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) step {
		return step{
			Size:   rapid.SampledFrom([]int{0, 100, 4000, minZeroCopy - 300, minZeroCopy, 70_000, 300_000}).Draw(t, "size"),
			Urgent: rapid.IntRange(0, 5).Draw(t, "urgent") == 0,
			Pause:  rapid.SampledFrom([]time.Duration{0, 0, 50, 700, 3000}).Draw(t, "pause") * time.Millisecond,
			Forget: rapid.IntRange(-10, 20).Draw(t, "forget"),
		}
	}), 1, 30)

	rapid.Check(t, func(r *rapid.T) {
		plan := steps.Draw(r, "steps")
		var wrong []error
		synctest.Test(t, func(t *testing.T) {
			c := newFarClient(t, 1, memnet.Link{Bandwidth: megabit, Burst: 1500})
			var mu sync.Mutex
			awaited := map[int]bool{}
			latest := -1
			var ids []uint64
			for i, s := range plan {
				m := request(echoed, string(bytes.Repeat([]byte{byte(i), 'x', 'y'}, s.Size/3)))
				sink := Funcs(nil, func(a *message.Message, err error) {
					mu.Lock()
					defer mu.Unlock()
					delete(awaited, i)
					if err != nil || !bytes.Equal(a.Data, m.Data) || (!s.Urgent && i < latest) {
						wrong = append(wrong, fmt.Errorf("request %d has a wrong reply, after that of %d (%v)", i, latest, err))
					}
					if !s.Urgent {
						latest = i
					}
				})
				if s.Urgent {
					sink = Urgent(sink)
				}

				mu.Lock()
				awaited[i] = true
				mu.Unlock()
				ids = append(ids, c.Ask(0, m, sink, 0))
				time.Sleep(s.Pause)
				if s.Forget >= 0 && s.Forget <= i {
					c.Forget(ids[s.Forget])
					mu.Lock()
					delete(awaited, s.Forget)
					mu.Unlock()
				}
			}

			time.Sleep(5 * time.Minute)
			mu.Lock()
			defer mu.Unlock()
			if held := c.nodes[0].replies.used.Load(); len(awaited) > 0 || held != 0 {
				wrong = append(wrong, fmt.Errorf("%v have no reply, and the node counts %d bytes", awaited, held))
			}
		})
		if err := errors.Join(wrong...); err != nil {
			r.Fatal(err)
		}
	})
}

// A peer that sends no pongs is not reading, although its socket still has space.
func TestPacedConnectionToFrozenPeerIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFarClient(t, 1, memnet.Link{Bandwidth: megabit, Burst: 1500})
		c.Start(0, transfer(0, message.MaxData), nil, func(*message.Message, error) {})
		time.Sleep(time.Second)
		c.host.Stall(true)
		defer c.host.Stall(false)

		node := c.nodes[0]
		time.Sleep(node.cfg.Limits.WriteTimeout + time.Second)
		if held := node.replies.used.Load(); stat(node, slowClosed) != 1 || held != 0 {
			t.Errorf("the node has closed %d connections and counts %d bytes, want 1 and 0", stat(node, slowClosed), held)
		}
	})
}

func TestMalformedPacingClosesTheConnection(t *testing.T) {
	ping := controlFrame(kindPing, 0, nil)
	whole := controlFrame(kindRequest, 1, make([]byte, 100))
	for name, frames := range map[string]net.Buffers{
		"a part before any ping":            {controlFrame(kindPart, 0, whole)},
		"an urgent request before any ping": {controlFrame(kindUrgent, 1, nil)},
		"a pong before any ping":            {controlFrame(kindPong, 0, nil)},
		"a pong that answers nothing":       {ping, controlFrame(kindPong, 0, nil)},
		"parts beyond their frame":          {ping, controlFrame(kindPart, 0, append(whole[:len(whole):len(whole)], 1))},
		"a part inside a part":              {ping, controlFrame(kindPart, 0, controlFrame(kindPart, 0, whole))},
		"a long frame between two parts":    {ping, controlFrame(kindPart, 1, whole[:50]), controlFrame(kindRequest, 2, make([]byte, minZeroCopy))},
	} {
		t.Run(name, func(t *testing.T) {
			w := newNetwork(t, 1, nil, nil)
			s := dialRaw(t, w.peers[0].Address)
			s.handshake(clientHello())
			s.send(bytes.Join(frames, nil))
			s.expectClosed()
			eventually(t, "the frame is counted as malformed", func() bool { return stat(w.nodes[0], malformedFrames) == 1 })
		})
	}
}
