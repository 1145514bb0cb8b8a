package tasks

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// host has unlimited query slots.
type host struct {
	service.Host
	ctx context.Context
}

func (host) ID() message.NodeID         { return 0 }
func (h host) Context() context.Context { return h.ctx }

func (host) Go(f func()) bool {
	go f()
	return true
}

func (h host) Slow(m *message.Message, reply service.Reply, _ time.Duration, f func(context.Context) (*message.Message, error)) {
	go func() {
		a, err := f(h.ctx)
		if err != nil {
			a = m.Answer(message.Unavailable, err.Error())
		}
		reply(a)
	}()
}

// Tasks have no time limit, so their number is limited, and one that nobody polls gives up its slot.
func TestRunningTasksAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Set
		poll := func(token uint64) message.Code {
			m, replies := message.New(message.SQL), make(chan *message.Message, 1)
			m.Token = token
			s.Serve(host{ctx: t.Context()}, m, func(a *message.Message) { replies <- a }, Work{
				Run:      func(ctx context.Context) (any, error) { <-ctx.Done(); return nil, ctx.Err() },
				Progress: func() Progress { return Progress{} },
			})
			return (<-replies).Status
		}
		for token := range uint64(MaxRunning) {
			if got := poll(token + 1); got != message.Done {
				t.Fatalf("task %d: %v", token+1, got)
			}
		}
		if running, further := poll(1), poll(100); running != message.Done || further != message.Busy {
			t.Errorf("at the limit, a running task got %v and a further one %v", running, further)
		}
		time.Sleep(abandonAfter + time.Second)
		if got := poll(100); got != message.Done {
			t.Errorf("after the others were abandoned, a task got %v", got)
		}
	})
}
