package client

import (
	"context"
	"sync"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/locks"
	"dmalloc/message"
)

// afterwards is what transactions that have committed leave to be done while their clients go on: the other companies and the home
// have to hear of it. Whoever reads there until then asks the home.
type background struct {
	ctx    context.Context //nolint:containedctx // it ends with the client
	cancel context.CancelFunc
	slots  chan struct{}
	tasks  sync.WaitGroup

	mu     sync.Mutex // guards what follows
	unsent map[message.Txn]*unsentCommits
}

// unsent are requests for a transaction that have not gone out yet.
type unsentCommits struct {
	count   int
	allSent chan struct{}
}

// mostAfterwards limits the transactions that are finished in the background. One more is finished before its commit returns.
const maxBackgroundTasks = 16

func newBackground() *background {
	b := &background{slots: make(chan struct{}, maxBackgroundTasks), unsent: map[message.Txn]*unsentCommits{}}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

func (b *background) run(f func(ctx context.Context)) {
	do := func() {
		ctx, cancel := context.WithTimeout(b.ctx, rpc.CleanupTimeout)
		defer cancel()
		f(ctx)
	}
	select {
	case b.slots <- struct{}{}:
		b.tasks.Go(func() { do(); <-b.slots })
	default:
		do()
	}
}

// concludeSoon has the others do what they have pledged for a transaction, and returns when all have been told, not when they have
// done it. What the client asks them next comes behind that, and so does not meet its own pledge.
func (h *Heap) concludeAsync(home message.CompanyID, txn message.Txn, others []message.CompanyID) {
	b, u := h.background, &unsentCommits{len(others), make(chan struct{})}
	b.mu.Lock()
	b.unsent[txn] = u
	b.mu.Unlock()
	b.run(func(ctx context.Context) {
		_ = h.Conclude(ctx, home, txn, others)
		b.markSent(txn, len(others)) // also those that could not be
	})
	<-u.allSent
}

// told notes that so many requests for a transaction have gone out.
func (b *background) markSent(txn message.Txn, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if u := b.unsent[txn]; u != nil {
		if u.count -= n; u.count <= 0 {
			close(u.allSent)
			delete(b.unsent, txn)
		}
	}
}

// Rest ends what this client does by itself. Nothing is lost: the cluster goes on with it.
func (f ForNodes) Rest() {
	locks.Close(f.h.LockClient)
	f.h.background.cancel()
	f.h.background.tasks.Wait()
}
