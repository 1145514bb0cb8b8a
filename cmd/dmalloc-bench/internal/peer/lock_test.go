package peer

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// lateLocker is one lock whose unlock reaches the waiter after a delay. With room for two holders, it excludes nobody.
type lateLocker struct {
	holders chan struct{}
	late    time.Duration
}

func (l lateLocker) lock(context.Context, string) (func(context.Context) error, error) {
	l.holders <- struct{}{}
	return func(context.Context) error {
		time.Sleep(l.late)
		<-l.holders
		time.Sleep(l.late) // the holder's reply is not part of the handoff
		return nil
	}, nil
}

func TestHandoffs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &Order{Length: 100 * time.Millisecond, Warmup: 20 * time.Millisecond}
		l := lateLocker{make(chan struct{}, 1), 3 * time.Millisecond}
		if r, err := handoffs(t.Context(), o, []locker{l.lock, l.lock}, "a"); err != nil || r.Count < 5 || r.P50 != 3000 {
			t.Errorf("%+v, %v", r, err)
		}
		l.holders = make(chan struct{}, 2)
		if _, err := handoffs(t.Context(), o, []locker{l.lock, l.lock}, "a"); message.CodeOf(err) != message.Broken {
			t.Errorf("a lock with two holders: %v", err)
		}
	})
}

// The handoff fails if the recipe does not exclude the waiter, or does not wake it.
func TestEtcdLocks(t *testing.T) {
	slow.Skip(t)
	ctx := limit(t)
	s := started(t, ctx, Etcd, t.TempDir())
	for _, work := range []string{LockPair, LockHandoff, KeyEvent} {
		r, err := Do(ctx, Order{Peer: Etcd, Work: work, Addresses: s.Addresses, Size: 16, Connections: 2, InFlight: 4, Length: 200 * time.Millisecond})
		if err != nil || r.Count == 0 || r.Errors > 0 {
			t.Errorf("%s: %+v, %v", work, r, err)
		}
	}
}
