package repl

import (
	"context"
	"sync"

	"dmalloc/client"
	"dmalloc/message"
)

// Begin begins a transaction.
type Begin func(ctx context.Context) (Transaction, error)

// Transaction is what the shell needs of one that lives across commands. *client.Session has it.
type Transaction interface {
	ReadAt(ctx context.Context, p []byte, a message.Addr) error
	WriteAt(ctx context.Context, p []byte, a message.Addr) error
	Add(ctx context.Context, a message.Addr, delta uint64) error
	CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error)
	Malloc(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error)
	Free(ctx context.Context, a message.Addr) error
	// Tx is the context of what works with tables in it.
	Tx(ctx context.Context) (*client.Tx, error)
	// Commit can be called again if it is not over then: it is not known whether it happened, and it is done once.
	Commit(ctx context.Context) (client.Committed, error)
	Abort(ctx context.Context) error
	Over() bool
}

// begun is the heap as the commands see it between begin and commit. What reads and changes memory is part of the transaction. What
// abort could not undo, though people would expect that, is refused. All else goes past the transaction.
type begun struct {
	Heap
	mu     sync.Mutex // guards what follows: a file is moved in several parts at once
	tx     Transaction
	later  bool   // the command that runs has asked for a change that waits for commit
	failed string // the first command that did; "": none

	crashed bool // a command ended in an internal error and may have left partial changes, so commit must abort
}

func (b *begun) do(change bool, f func(Transaction) error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := f(b.tx)
	b.later = b.later || change && err == nil
	return err
}

// waits says whether the command that has just run has a change that waits for commit.
func (b *begun) waits() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	was := b.later
	b.later = false
	return was
}

func (b *begun) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	return b.do(false, func(tx Transaction) error {
		return parts(p, a, func(p []byte, a message.Addr) error { return tx.ReadAt(ctx, p, a) })
	})
}

func (b *begun) Write(ctx context.Context, p []byte, a message.Addr) (w client.Written, err error) {
	return w, b.do(true, func(tx Transaction) error {
		return parts(p, a, func(p []byte, a message.Addr) error { return tx.WriteAt(ctx, p, a) })
	})
}

// parts does something with bytes in parts that a transaction takes.
func parts(p []byte, a message.Addr, do func(p []byte, a message.Addr) error) error {
	for len(p) > 0 {
		n := min(len(p), message.MaxData)
		if err := do(p[:n], a); err != nil {
			return err
		}
		p, a = p[n:], a+message.Addr(n)
	}
	return nil
}

func (b *begun) CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error) {
	err = b.do(false, func(tx Transaction) error {
		current, swapped, err = tx.CompareAndSwap(ctx, a, old, new)
		b.later = swapped
		return err
	})
	return current, swapped, err
}

func (b *begun) MallocWith(ctx context.Context, size uint64, o client.MallocOptions) (x message.Allocation, err error) {
	err = b.do(false, func(tx Transaction) error {
		x, err = tx.Malloc(ctx, size, o)
		return err
	})
	return x, err
}

func (b *begun) Free(ctx context.Context, a message.Addr) error {
	return b.do(true, func(tx Transaction) error { return tx.Free(ctx, a) })
}

// apart refuses what would stay if the transaction was aborted.
func apart(what string) error {
	return message.Errorf(message.Unsupported, "cannot %s inside a transaction; run `commit` or `abort` first", what)
}

func (b *begun) Name(context.Context, string, message.Addr) error {
	return apart("name an allocation")
}

func (b *begun) Unname(context.Context, string) error { return apart("remove a name") }

func (b *begun) WriteRegister(context.Context, uint64, []byte) (message.Tag, error) {
	return message.Tag{}, apart("write a register")
}

func (b *begun) RunJob(context.Context, message.JobRequest) (message.JobResult, error) {
	return message.JobResult{}, apart("run a job")
}

var errRestoreInTransaction = apart("restore a snapshot")

func (b *begun) Restore(context.Context, string) (client.Restored, error) {
	return client.Restored{}, errRestoreInTransaction
}
