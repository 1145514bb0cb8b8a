package transport

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/memnet"
	"dmalloc/message"
)

// slowPair returns a node and a connected client, between which a link carries bandwidth bytes a second.
func slowPair(t *testing.T, bandwidth int) (node, client *Transport, nodeHost *memnet.Host) {
	return pairBehind(t, memnet.Link{Bandwidth: bandwidth, Burst: 500}, echo)
}

type handler = func(context.Context, Peer, *message.Message, func(*message.Message))

// pairBehind returns a node with the given handler, and a connected client behind a link.
func pairBehind(t *testing.T, link memnet.Link, handle handler) (node, client *Transport, nodeHost *memnet.Host) {
	n := memnet.New()
	nodeHost = n.NewHost()
	l, err := nodeHost.Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	node = start(t, Config{Self: 0, Cluster: testCluster, Listener: l, Handle: handle})
	client = start(t, Config{Self: message.NoNode, Dial: n.NewHostBehind(link).Dial})
	client.SetPeers(map[message.NodeID]Peer{0: {Address: l.Addr().String()}})
	mustCall(t, client, 0, request(1, "x"))
	return node, client, nodeHost
}

// askLong sends a request of 1 MiB, which echo returns.
func askLong(client *Transport) (id uint64, result chan error) {
	result = make(chan error, 1)
	m := request(1, string(make([]byte, message.MaxData)))
	return client.Ask(0, m, Funcs(nil, func(_ *message.Message, err error) { result <- err }), 0), result
}

// TRANSPORT18. Each direction takes twice as long as Limits.WriteTimeout.
func TestSlowFramesAreSignsOfLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, client, _ := slowPair(t, 50_000)
		_, result := askLong(client)
		for {
			select {
			case err := <-result:
				if err != nil {
					t.Errorf("the request failed with %v, want a reply", err)
				}
				return
			case <-time.After(100 * time.Millisecond):
			}
			heard, moved := time.Since(client.Heard(0)), time.Since(client.Moved(0))
			if max(heard, moved) > 3*progressInterval {
				t.Fatalf("last heard %v ago and moved %v ago, want at most %v", heard, moved, 3*progressInterval)
			}
		}
	})
}

// TRANSPORT18. A port forward delivers several short frames at once, so no frame has more than two parts.
func TestBurstsOfShortFramesShowProgress(t *testing.T) {
	const requests, size = 100, 4000
	for name, sizes := range map[string]struct{ request, reply int }{"writes": {size, 0}, "reads": {0, size}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				handle := func(_ context.Context, _ Peer, _ *message.Message, reply func(*message.Message)) {
					reply(request(1, string(make([]byte, sizes.reply))))
				}
				_, client, _ := pairBehind(t, memnet.Link{Bandwidth: 125_000, Burst: 32 << 10}, handle)
				for range requests {
					client.Start(0, request(1, string(make([]byte, sizes.request))), nil, func(*message.Message, error) {})
				}

				time.Sleep(time.Second) // a third of the transfer
				if !client.Moving(0) {
					t.Error("Moving is false during the transfer, want true")
				}
			})
		})
	}
}

// The client's socket still accepts data, but that is no sign of life.
func TestFrozenNodeShowsNoProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, client, nodeHost := slowPair(t, 125_000)
		askLong(client)
		time.Sleep(time.Second)
		nodeHost.Stall(true)
		frozen := time.Now()

		time.Sleep(maxProgressGap + time.Second)
		if client.Heard(0).After(frozen) || client.Moving(0) {
			t.Errorf("heard %v after the node froze, and Moving is %t; want neither",
				client.Heard(0).Sub(frozen), client.Moving(0))
		}
	})
}

func TestFastFramesAreNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, client, _ := slowPair(t, 125_000_000)
		_, result := askLong(client)
		if err := <-result; err != nil || !client.Moved(0).IsZero() || stat(node, framesOut) != 2 {
			t.Errorf("%v, moved at %v, the node sent %d frames; want only two replies",
				err, client.Moved(0), stat(node, framesOut))
		}
	})
}

func TestBarrierPassesAfterRequestAndReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, client, _ := slowPair(t, 125_000)
		id, result := askLong(client)
		passed, pass := context.WithCancel(t.Context())
		defer pass()
		if _, ok := client.Barrier(id, pass); !ok {
			t.Fatal("Barrier failed on an open connection")
		}
		<-passed.Done()
		if len(result) == 0 {
			t.Error("the barrier has passed before the reply, want after it")
		}

		called := false
		if _, ok := client.Barrier(id, func() { called = true }); !ok || !called {
			t.Errorf("for a finished request, ok is %t and called is %t; want both", ok, called)
		}
	})
}
