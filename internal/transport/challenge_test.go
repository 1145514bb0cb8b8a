package transport

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/memnet"
	"dmalloc/message"
)

var fastLink = memnet.Link{Bandwidth: 1000 * megabit, Burst: 64 << 10}

// TRANSPORT24. It must not matter whether the callers wait, or give up before each check.
func TestSilentConnectionIsReplaced(t *testing.T) {
	for _, patience := range []time.Duration{50 * time.Millisecond, time.Minute} {
		t.Run(patience.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFarClient(t, 1, fastLink)
				time.Sleep(time.Minute)
				c.host.DropConnections()

				for begin := time.Now(); ; time.Sleep(300 * time.Millisecond) {
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					_, err := c.Call(ctx, 0, transfer(8, 8), nil)
					cancel()
					if time.Since(begin) > 3*time.Second {
						t.Fatalf("a request ended with %v after %v, want a reply within 3s", err, time.Since(begin))
					}
					if err == nil {
						return
					}
				}
			})
		})
	}
}

// A new connection does no better with a paused node, so the request must survive on the old one.
func TestConnectionToPausedNodeIsKept(t *testing.T) {
	for pause := time.Second; pause < 9*time.Second; pause += 700 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			_, client, nodeHost := pairBehind(t, fastLink, echo)
			nodeHost.Stall(true)
			time.AfterFunc(pause, func() { nodeHost.Stall(false) })
			mustCall(t, client, 0, request(1, "x"))

			time.Sleep(time.Minute)
			if queue := client.link(0).dialers[classMessage].serving.Load(); queue != 1 || stat(client, connectionsOpened) != 1 {
				t.Errorf("after a pause of %v, the client has used %d connections, want 1", pause, stat(client, connectionsOpened))
			}
		})
	}
}

// A long poll costs one probe at most, and an idle connection none.
func TestAnsweringConnectionIsNotProbedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		holdValues := func(ctx context.Context, from Peer, m *message.Message, reply func(*message.Message)) {
			if m.Value != 2 {
				echo(ctx, from, m, reply)
			}
		}
		node, client, _ := pairBehind(t, fastLink, holdValues)
		time.Sleep(time.Minute)
		client.Start(0, request(2, "poll"), nil, func(*message.Message, error) {})
		time.Sleep(time.Minute)
		if got := stat(node, framesIn); got != 3 || stat(client, dials) != 1 {
			t.Errorf("the node got %d requests on %d connections, want two and a probe on one", got, stat(client, dials))
		}
	})
}
