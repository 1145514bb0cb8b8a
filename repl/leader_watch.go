package repl

import (
	"context"
	"sync"
	"time"

	"dmalloc/client"
)

const (
	watchEvery = time.Second
	watchWait  = 900 * time.Millisecond // for one look, so that looks never pile up
)

// leaderWatch looks every second whether each company has a leader, and tells when that changes. It rests while
// a command runs, so that a trace shows the command's messages only.
type leaderWatch struct {
	cancel context.CancelFunc
	wait   sync.WaitGroup

	mu         sync.Mutex // guards what follows
	paused     int
	cancelPoll context.CancelFunc // ends the look that is under way
}

// newLeaderWatch starts the goroutine that looks; stop ends it. tell is called from there.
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

// poll looks; ok is false if there was no answer to judge by.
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

// pause makes the watch rest until the function it returns is called.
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
