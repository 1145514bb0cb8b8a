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
type afterwards struct {
	ctx   context.Context //nolint:containedctx // it ends with the client
	end   context.CancelFunc
	slots chan struct{}
	all   sync.WaitGroup

	mu   sync.Mutex // guards what follows
	left map[message.Txn]*unsent
}

// unsent are requests for a transaction that have not gone out yet.
type unsent struct {
	count int
	none  chan struct{}
}

// mostAfterwards limits the transactions that are finished in the background. One more is finished before its commit returns.
const mostAfterwards = 16

func newAfterwards() *afterwards {
	a := &afterwards{slots: make(chan struct{}, mostAfterwards), left: map[message.Txn]*unsent{}}
	a.ctx, a.end = context.WithCancel(context.Background())
	return a
}

func (a *afterwards) run(f func(ctx context.Context)) {
	do := func() {
		ctx, cancel := context.WithTimeout(a.ctx, rpc.CleanupTimeout)
		defer cancel()
		f(ctx)
	}
	select {
	case a.slots <- struct{}{}:
		a.all.Go(func() { do(); <-a.slots })
	default:
		do()
	}
}

// concludeSoon has the others do what they have pledged for a transaction, and returns when all have been told, not when they have
// done it. What the client asks them next comes behind that, and so does not meet its own pledge.
func (h *Heap) concludeSoon(home message.CompanyID, txn message.Txn, others []message.CompanyID) {
	a, u := h.after, &unsent{len(others), make(chan struct{})}
	a.mu.Lock()
	a.left[txn] = u
	a.mu.Unlock()
	a.run(func(ctx context.Context) {
		_ = h.Conclude(ctx, home, txn, others)
		a.told(txn, len(others)) // also those that could not be
	})
	<-u.none
}

// told notes that so many requests for a transaction have gone out.
func (a *afterwards) told(txn message.Txn, n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if u := a.left[txn]; u != nil {
		if u.count -= n; u.count <= 0 {
			close(u.none)
			delete(a.left, txn)
		}
	}
}

// Rest ends what this client does by itself. Nothing is lost: the cluster goes on with it.
func (f ForNodes) Rest() {
	locks.Close(f.h.LockClient)
	f.h.after.end()
	f.h.after.all.Wait()
}
