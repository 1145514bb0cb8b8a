package rpc

import (
	"sync"

	"dmalloc/message"
)

// UnsentCommits counts the commit messages (COMMITPREPARED) of each transaction that have not been sent yet. The zero value is
// ready to use.
type UnsentCommits struct {
	mu    sync.Mutex
	byTxn map[message.Txn]*unsent
}

type unsent struct {
	count   int
	allSent chan struct{}
}

// Expect returns a channel that is closed once n more commit messages of txn have been sent. Attempts with the same idempotency key
// have the same transaction ID, and may get here at the same time.
func (u *UnsentCommits) Expect(txn message.Txn, n int) <-chan struct{} {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byTxn == nil {
		u.byTxn = map[message.Txn]*unsent{}
	}
	if u.byTxn[txn] == nil {
		u.byTxn[txn] = &unsent{allSent: make(chan struct{})}
	}
	u.byTxn[txn].count += n
	return u.byTxn[txn].allSent
}

// MarkSent records that n commit messages of txn have been sent.
func (u *UnsentCommits) MarkSent(txn message.Txn, n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if x := u.byTxn[txn]; x != nil {
		x.count -= n
		if x.count <= 0 {
			close(x.allSent)
			delete(u.byTxn, txn)
		}
	}
}
