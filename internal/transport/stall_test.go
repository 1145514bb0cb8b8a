package transport

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// After a stall, a node marks requests as stale and relays none of them until their connection has drained. After a sleep it
// closes the connections, and serves the peers when they redial (TRANSPORT9).
func TestRequestsAreStaleAfterStall(t *testing.T) {
	var clock atomic.Int64
	watch := stall.New(func() time.Duration { return time.Duration(clock.Load()) })
	w := newNetwork(t, 3, edges(0, 1, 1, 2), func(c *Config) {
		if c.Self != 1 {
			return
		}
		c.Stalls = watch
		c.Handle = func(ctx context.Context, p Peer, m *message.Message, reply func(*message.Message)) {
			m.Value = 0
			if watch.StalledSince(p.Since) {
				m.Value = 1
			}
			echo(ctx, p, m, reply)
		}
	})
	near, far := w.client(t, 1), w.nodes[0] // near is connected to node 1; far reaches node 2 through node 1
	check := func(when string, late uint64) {
		t.Helper()
		if a := mustCall(t, near, 1, request(0, "")); a.Value != late {
			t.Errorf("%s: late %d, want %d", when, a.Value, late)
		}
		for _, c := range []*Transport{near, far} {
			_, err := c.Call(testContext(t), 2, request(5, ""), nil)
			if late == 0 && err != nil {
				t.Errorf("%s: %v", when, err)
			}
			if late == 1 && linkError(t, err).MaybeSent() {
				t.Errorf("%s: %v; nothing was passed on, and that is known", when, err)
			}
		}
	}
	check("before", 0)
	clock.Add(int64(time.Second))
	check("after the gap", 1)
	served := func() bool {
		_, err := near.Call(testContext(t), 2, request(5, ""), nil)
		_, other := far.Call(testContext(t), 2, request(5, ""), nil)
		return err == nil && other == nil
	}
	closed := stat(w.nodes[1], connectionsClosed)
	w.nodes[1].AfterStall(false)
	eventually(t, "the connections are new again", served)
	check("after the old is read", 0)
	if n := stat(w.nodes[1], connectionsClosed); n != closed {
		t.Errorf("%d connections ended", n-closed)
	}
	clock.Add(int64(time.Hour))
	w.nodes[1].AfterStall(true)
	eventually(t, "the old connections end", func() bool { return stat(w.nodes[1], connectionsClosed) >= closed+2 })
	eventually(t, "new ones are made", served)
	check("on new connections", 0)
}
