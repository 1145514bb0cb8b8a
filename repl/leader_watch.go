package repl

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
)

const (
	watchEvery = time.Second
	watchWait  = 3 * time.Second // timeout of one poll, which has to wait for paused nodes
)

// leaderWatch polls every second whether each company has a leader, and reports changes. It pauses while a command runs, so that a
// trace shows only the command's messages.
type leaderWatch struct {
	cancel context.CancelFunc
	wait   sync.WaitGroup

	ownerDown func()
	missing   bool // at the last poll, an owner did not answer

	mu         sync.Mutex // guards what follows
	paused     int
	cancelPoll context.CancelFunc // cancels the poll in progress
}

// newLeaderWatch starts the polling goroutine, which calls tell, and calls ownerDown when an owner stops answering. stop ends it.
func newLeaderWatch(ctx context.Context, heap Heap, tell func(leaderless bool), ownerDown func()) *leaderWatch {
	ctx, cancel := context.WithCancel(ctx)
	w := &leaderWatch{cancel: cancel, ownerDown: ownerDown}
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
	missing := slices.ContainsFunc(companies, func(c client.Company) bool { return c.Missing > 0 })
	if missing && !w.missing {
		w.ownerDown()
	}
	w.missing = missing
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
