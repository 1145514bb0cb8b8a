package rpc_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/rpctest"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// limitedLeader works on a few WRITEs at a time, and refuses further ones. It answers all other requests at once.
type limitedLeader struct {
	slots            chan struct{}
	received, served atomic.Int64
}

const (
	leaderSlots = 10
	serviceTime = 50 * time.Millisecond
	leaderRate  = int(leaderSlots * time.Second / serviceTime)
)

func startLimitedLeader() (*limitedLeader, *rpc.Client) {
	l := &limitedLeader{slots: make(chan struct{}, leaderSlots)}
	return l, rpctest.New(rpctest.Directory(), l.answer)
}

func (l *limitedLeader) answer(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
	if m.Op != message.WRITE {
		return m.Answer(message.Done, ""), nil
	}
	l.received.Add(1)
	select {
	case l.slots <- struct{}{}:
		time.Sleep(serviceTime)
		<-l.slots
		l.served.Add(1)
		return m.Answer(message.Done, ""), nil
	default:
		return overloaded(m), nil
	}
}

func overloaded(m *message.Message) *message.Message {
	a := m.Answer(message.Busy, "the queue is full")
	message.Set(a, message.BusyReply{Overloaded: true})
	return a
}

func askWithin(ctx context.Context, cl *rpc.Client, op message.Op, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := cl.Ask(ctx, 1, message.New(op))
	return err
}

// offer starts ten times as many writes as the leader can serve, and returns when all have ended.
func offer(ctx context.Context, cl *rpc.Client, length time.Duration, result func(error)) {
	var all sync.WaitGroup
	for end := time.Now().Add(length); time.Now().Before(end); {
		all.Go(func() { result(askWithin(ctx, cl, message.WRITE, time.Second)) })
		time.Sleep(time.Second / time.Duration(10*leaderRate))
	}
	all.Wait()
	time.Sleep(serviceTime) // the leader finishes the abandoned ones
}

// THROTTLE3.
func TestOverloadWaitsInTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const seconds = 5
		leader, cl := startLimitedLeader()
		var succeeded, explained atomic.Int64
		offer(t.Context(), cl, seconds*time.Second, func(err error) {
			if err == nil {
				succeeded.Add(1)
			} else if strings.Contains(err.Error(), "company 1 is overloaded; nothing was changed") {
				explained.Add(1)
			}
		})

		if got, want := explained.Load(), int64(8*seconds*leaderRate); got < want {
			t.Errorf("%d errors name the overload, want at least %d", got, want)
		}
		if got, want := succeeded.Load(), int64(seconds*leaderRate*9/10); got < want {
			t.Errorf("%d requests succeeded, want at least %d", got, want)
		}
		if received, served := leader.received.Load(), leader.served.Load(); received > served*3/2 {
			t.Errorf("the leader received %d requests to serve %d", received, served)
		}
	})
}

// THROTTLE3: a burst that the leader can serve within the deadlines loses no request.
func TestBurstIsOnlyDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, cl := startLimitedLeader()
		err := wait.Each(make([]struct{}, 10*leaderRate), func(struct{}) error {
			return askWithin(t.Context(), cl, message.WRITE, 12*time.Second)
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestThrottleDelaysOnlyWhatOverloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, cl := startLimitedLeader()
		var load sync.WaitGroup
		load.Go(func() { offer(t.Context(), cl, 2*time.Second, func(error) {}) })
		defer load.Wait()
		time.Sleep(time.Second)

		for _, op := range []message.Op{message.READ, message.ABORT, message.COMMITPREPARED, message.LOOK} {
			if err := askWithin(t.Context(), cl, op, time.Millisecond); err != nil {
				t.Errorf("%s: %v", op, err)
			}
		}
		if err := askWithin(rpc.Urgently(t.Context()), cl, message.CHANGE, time.Millisecond); err != nil {
			t.Errorf("an urgent change: %v", err)
		}
		if err := askWithin(t.Context(), cl, message.CHANGE, time.Millisecond); err == nil {
			t.Error("an ordinary change has overtaken the waiting ones")
		}
	})
}

// THROTTLE1 and THROTTLE2. The requests wait for each other, as those for a lock wait for its release.
func TestThrottleOpensWithoutReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refused atomic.Bool
		var arrived atomic.Pointer[sync.WaitGroup]
		var seen sync.Map // the numbers of the requests, which may be resent
		cl := rpctest.New(rpctest.Directory(), func(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
			switch {
			case !refused.Swap(true):
				return overloaded(m), nil
			case m.Op == message.CHANGE:
				all := arrived.Load()
				if _, again := seen.LoadOrStore(m.Seq, true); !again {
					all.Done()
				}
				all.Wait()
			}
			return m.Answer(message.Done, ""), nil
		})
		meet := func(n int, timeout time.Duration) error {
			all := new(sync.WaitGroup)
			all.Add(n)
			arrived.Store(all)
			return wait.Each(make([]struct{}, n), func(struct{}) error { return askWithin(t.Context(), cl, message.CHANGE, timeout) })
		}

		if err := askWithin(t.Context(), cl, message.WRITE, time.Second); err != nil {
			t.Fatal(err)
		}
		if err := meet(100, 7*time.Second); err != nil {
			t.Fatalf("after a refusal: %v", err)
		}
		time.Sleep(2 * time.Second)
		if err := meet(1000, time.Millisecond); err != nil {
			t.Errorf("after a pause: %v", err)
		}
	})
}

// Each of many clients has a throttle of its own, which always lets one request pass.
func TestLargeRequestIsRefusedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 20 * time.Second
		var copies atomic.Int64
		begin := time.Now()
		cl := rpctest.New(rpctest.Directory(), func(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
			if m.Op != message.WRITE {
				return m.Answer(message.Done, ""), nil
			}
			if copies.Add(1) == 2 && time.Since(begin) < 2*serviceTime {
				t.Errorf("the second copy came after %v, want a pause as long as the refusal took", time.Since(begin))
			}
			time.Sleep(serviceTime)
			return overloaded(m), nil
		})

		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		large := message.New(message.WRITE)
		large.Data = make([]byte, 1<<20)
		_, _ = cl.Ask(ctx, 1, large)
		if n := copies.Load(); n < 10 || n > 25 {
			t.Errorf("the leader has received %d copies of 1 MiB in %v, want about one per second", n, timeout)
		}
		time.Sleep(3 * time.Second) // the throttle opens
	})
}
