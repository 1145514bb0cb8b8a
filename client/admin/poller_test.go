package admin_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// A watch refetches the election history when nodes report a term that the history lacks.
func TestWatchRefetchesElections(t *testing.T) {
	tenures := []message.Tenure{{Company: 1, Term: 1, Leader: 2, FromMS: 10, ToMS: 900}, {Company: 1, Term: 2, Leader: 0, FromMS: 1310, ToMS: 2000}, {Company: 1, Term: 3, Leader: 0, FromMS: 2100}}
	synctest.Test(t, func(t *testing.T) {
		var elected atomic.Bool
		nodes := fakeNodes{}
		for id := range message.NodeID(3) {
			healthy := healthyNode(id, threeNodes())
			nodes[id] = func(m *message.Message) *message.Message {
				a := healthy(m)
				switch m.Op {
				case message.PULSE:
					return tooManyPolls(m)
				case message.ELECTIONS:
					a.Data = message.JSON(tenures[:2])
					if elected.Load() {
						a.Data = message.JSON(tenures)
					}
				case message.STATUS:
					if elected.Load() {
						a.Data = []byte(strings.ReplaceAll(string(a.Data), `"term":2`, `"term":3`))
					}
				}
				return a
			}
		}
		h, _ := open(t, nodes)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // on synctest's fake clock
		defer cancel()
		_ = h.WatchPicture(ctx, func(s client.Picture) {
			switch len(s.Events) {
			case 1: // the initial history has been delivered
				elected.Store(true)
			case 2:
				cancel()
			}
		})
		if ctx.Err() != context.Canceled {
			t.Error("the leader of term 3 was never told")
		}
	})
}

// tooManyPolls is the reply of a node that cannot hold another long poll.
func tooManyPolls(m *message.Message) *message.Message {
	return m.Answer(message.Busy, "too many polls")
}

// A node that refuses long polls is polled once a second, not as fast as it answers.
func TestWatchThrottlesBusyNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		healthy, asked := healthyNode(0, threeNodes()), atomic.Int32{}
		h, _ := open(t, fakeNodes{0: func(m *message.Message) *message.Message {
			if m.Op == message.PULSE {
				asked.Add(1)
				return tooManyPolls(m)
			}
			return healthy(m)
		}})
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // on synctest's fake clock
		defer cancel()
		_ = h.WatchPicture(ctx, func(client.Picture) {})
		if n := asked.Load(); n < 15 || n > 25 {
			t.Errorf("in 20 s it was asked %d times", n)
		}
	})
}
