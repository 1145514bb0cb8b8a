package repl

import (
	"context"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

const (
	watchEvery = time.Second
	watchWait  = 3 * time.Second // timeout of one poll, which has to wait for paused nodes
)

// leaderWatch polls every second whether each company has a leader, and whether one is held. It pauses while a command runs, so that a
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
func newLeaderWatch(ctx context.Context, heap Heap, tell func(leaderless bool, held *message.CompanyID), ownerDown func()) *leaderWatch {
	ctx, cancel := context.WithCancel(ctx)
	w := &leaderWatch{cancel: cancel, ownerDown: ownerDown}
	w.wait.Go(func() {
		tick := time.NewTicker(watchEvery)
		defer tick.Stop()
		for {
			w.poll(ctx, heap, tell)
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
		}
	})
	return w
}

// poll checks the companies once, and calls tell unless the watch is paused or got no usable reply.
func (w *leaderWatch) poll(ctx context.Context, heap Heap, tell func(leaderless bool, held *message.CompanyID)) {
	ctx, cancel := context.WithTimeout(ctx, watchWait)
	defer cancel()
	w.mu.Lock()
	resting := w.paused > 0
	w.cancelPoll = cancel
	w.mu.Unlock()
	if resting {
		return
	}
	var companies []client.Company
	err := CatchPanic(func() (err error) { companies, err = heap.Companies(ctx); return err })
	if ctx.Err() != nil || err != nil {
		return
	}
	missing := slices.ContainsFunc(companies, func(c client.Company) bool { return c.Missing > 0 })
	if missing && !w.missing {
		w.ownerDown()
	}
	w.missing = missing
	var held *message.CompanyID
	if i := slices.IndexFunc(companies, func(c client.Company) bool { return c.Held }); i >= 0 {
		held = &companies[i].ID
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil && len(companies) > 0 { // a command that has begun meanwhile knows better
		tell(slices.ContainsFunc(companies, func(c client.Company) bool { return c.Leader == nil && !c.Held }), held)
	}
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
