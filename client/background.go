package client

import (
	"context"
	"sync"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/locks"
	"dmalloc/message"
)

// background runs the work that follows a call, mainly the second phase of two-phase commit: the participants and the coordinator
// (the home company) must learn that the transaction is complete. Until a participant does, its readers ask the coordinator.
type background struct {
	ctx    context.Context //nolint:containedctx // canceled when the client stops
	cancel context.CancelFunc
	slots  chan struct{} // a semaphore, with one element for each running goroutine
	tasks  sync.WaitGroup
	unsent rpc.UnsentCommits // counts the commit messages that concludeAsync waits for; request.send marks each as sent

	renewers sync.WaitGroup // the goroutines of open sessions (reservations.go), which run until ctx ends
}

// maxBackgroundTasks limits the tasks that run in the background. Beyond it, a task runs in its caller's goroutine.
const maxBackgroundTasks = 16

func newBackground() *background {
	b := &background{slots: make(chan struct{}, maxBackgroundTasks)}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// run runs f with a time limit, in a new goroutine if fewer than maxBackgroundTasks are running.
func (b *background) run(f func(ctx context.Context)) {
	do := func() {
		ctx, cancel := context.WithTimeout(b.ctx, rpc.CleanupTimeout)
		defer cancel()
		f(ctx)
	}
	select {
	case b.slots <- struct{}{}:
		b.tasks.Go(func() {
			do()
			<-b.slots
		})
	default:
		do()
	}
}

// stop cancels all work, and waits for its goroutines.
func (b *background) stop() {
	b.cancel()
	b.tasks.Wait()
	b.renewers.Wait()
}

// concludeAsync runs Conclude in the background. It returns once the commit has been sent to every participant, without waiting for
// replies. The client's next requests are thus sent after the commit, and do not run into its own prepared transaction.
func (h *Heap) concludeAsync(home message.CompanyID, txn message.Txn, others []message.CompanyID) {
	b := h.background
	allSent := b.unsent.Expect(txn, len(others))
	b.run(func(ctx context.Context) {
		_ = h.Conclude(ctx, home, txn, others) // after an error, the cluster completes the transaction
		b.unsent.MarkSent(txn, len(others))    // stops the wait for the messages that could not be sent
	})
	<-allSent
}

// StopBackground stops the client's background work. No commit is lost, because the cluster completes unfinished transactions.
func (f ForNodes) StopBackground() {
	locks.Close(f.h.LockClient) // releases the locks that renew themselves
	f.h.background.stop()
}
