package rpc

import (
	"context"
	"sync"
)

// background runs the work that follows a call, mainly the second phase of two-phase commit: the participants and the coordinator
// (the home company) must learn that the transaction is complete. Until a participant does, its readers ask the coordinator.
type background struct {
	ctx    context.Context //nolint:containedctx // canceled when the client stops
	cancel context.CancelFunc
	slots  chan struct{} // a semaphore, with one element for each running goroutine
	tasks  sync.WaitGroup

	keepers sync.WaitGroup // the goroutines of Keep, which run until ctx ends
}

// maxBackgroundTasks limits the tasks that run in the background. Beyond it, a task runs in its caller's goroutine.
const maxBackgroundTasks = 16

func newBackground() *background {
	b := &background{slots: make(chan struct{}, maxBackgroundTasks)}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// run calls runLimited, in a new goroutine if fewer than maxBackgroundTasks are running.
func (b *background) run(f func(ctx context.Context)) {
	select {
	case b.slots <- struct{}{}:
		b.tasks.Go(func() {
			b.runLimited(f)
			<-b.slots
		})
	default:
		b.runLimited(f)
	}
}

func (b *background) runLimited(f func(ctx context.Context)) {
	ctx, cancel := context.WithTimeout(b.ctx, CleanupTimeout)
	defer cancel()
	f(ctx)
}

// Background runs f with CleanupTimeout, and does not wait for it unless too many such tasks are running.
func (cl *Client) Background(f func(context.Context)) { cl.background.run(f) }

// Detach is Background for a caller that must never wait. The caller must bound the number of its tasks.
func (cl *Client) Detach(f func(context.Context)) {
	cl.background.tasks.Go(func() { cl.background.runLimited(f) })
}

// Keep runs f in a goroutine until cancel is called or the client stops.
func (cl *Client) Keep(f func(context.Context)) (cancel func()) {
	ctx, cancel := context.WithCancel(cl.background.ctx)
	cl.background.keepers.Go(func() { f(ctx) })
	return cancel
}

// AwaitBackground waits for the tasks of Background and Detach.
func (cl *Client) AwaitBackground() { cl.background.tasks.Wait() }

// Stop cancels all work in the background, and waits for its goroutines. No commit is lost, because the cluster completes
// unfinished transactions.
func (cl *Client) Stop() {
	cl.background.cancel()
	cl.background.tasks.Wait()
	cl.background.keepers.Wait()
}
