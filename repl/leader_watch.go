package repl

import (
	"context"
	"sync"
	"time"

	"dmalloc/client"
)

const (
	watchEvery = time.Second
	watchWait  = 900 * time.Millisecond // timeout of one poll, so that polls never overlap
)

// leaderWatch polls every second whether each company has a leader, and reports changes. It pauses while a command runs, so that a
// trace shows only the command's messages.
type leaderWatch struct {
	cancel context.CancelFunc
	wait   sync.WaitGroup

	mu         sync.Mutex // guards what follows
	paused     int
	cancelPoll context.CancelFunc // cancels the poll in progress
}

// newLeaderWatch starts the polling goroutine, which calls tell. stop ends it.
func newLeaderWatch(ctx context.Context, heap Heap, tell func(leaderless bool)) *leaderWatch {
	ctx, cancel := context.WithCancel(ctx)
	w := &leaderWatch{cancel: cancel}
	w.wait.Go(func() {
		tick := time.NewTicker(watchEvery)
		defer tick.Stop()
		was := false
		for {
			if now, ok := w.poll(ctx, heap); ok && now != was {
				was = now
				tell(now)
			}
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
		}
	})
	return w
}

// poll checks the leaders once. ok is false if the watch is paused or got no usable reply.
func (w *leaderWatch) poll(ctx context.Context, heap Heap) (leaderless, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, watchWait)
	defer cancel()
	w.mu.Lock()
	resting := w.paused > 0
	w.cancelPoll = cancel
	w.mu.Unlock()
	if resting {
		return false, false
	}
	var companies []client.Company
	err := CatchPanic(func() (err error) { companies, err = heap.Companies(ctx); return err })
	if ctx.Err() != nil || err != nil {
		return false, false
	}
	for _, c := range companies {
		leaderless = leaderless || c.Leader == nil
	}
	return leaderless, len(companies) > 0
}

// pause suspends polling until the returned function is called.
func (w *leaderWatch) pause() func() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.paused++
	if w.cancelPoll != nil {
		w.cancelPoll()
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.paused--
	}
}

func (w *leaderWatch) stop() {
	w.cancel()
	w.wait.Wait()
}
