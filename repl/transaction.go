package repl

import (
	"cmp"
	"context"
	"io"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/internal/format"
)

// Begin begins a transaction.
type Begin func(ctx context.Context) (Transaction, error)

// Transaction is a transaction that spans several commands. *client.Session implements it.
type Transaction interface {
	ReadAt(ctx context.Context, p []byte, a message.Addr) error
	WriteAt(ctx context.Context, p []byte, a message.Addr) error
	Add(ctx context.Context, a message.Addr, delta uint64) error
	CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error)
	Malloc(ctx context.Context, size uint64, o client.MallocOptions) (message.Allocation, error)
	Free(ctx context.Context, a message.Addr) error
	// Lookup and Named also find the transaction's own allocations.
	Lookup(ctx context.Context, a message.Addr) (message.Allocation, error)
	Named(ctx context.Context, name string) (message.Addr, error)
	// Tx returns the context that makes table operations part of the transaction.
	Tx(ctx context.Context) (*client.Tx, error)
	// Commit may be retried if Over is still false, which means that the outcome is unknown. It commits at most once.
	Commit(ctx context.Context) (client.Committed, error)
	Abort(ctx context.Context) error
	Over() bool
}

// OpenTx is the Heap between `begin` and `commit`. It routes reads and writes through the transaction. Features do the same for
// their own heap methods with Do and Within, and refuse changes that `abort` could not undo with NotInTransaction.
type OpenTx struct {
	Heap
	mu          sync.Mutex // guards what follows; parts of a file are transferred concurrently
	Transaction Transaction
	Pending     bool   // the running command has made a change that takes effect at the commit
	Failed      string // the name of the first command that failed, or ""

	Crashed bool // a command ended in an internal error and may have left partial changes, so commit must abort
	Sent    bool // a commit has an unknown outcome, so later commands cannot change what is committed
}

// Do calls f with the transaction. change says that f, if it succeeds, makes a change that takes effect at the commit.
func (b *OpenTx) Do(change bool, f func(Transaction) error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := f(b.Transaction)
	if change && err == nil {
		b.Pending = true
	}
	return err
}

// takePending returns and clears Pending.
func (b *OpenTx) takePending() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	was := b.Pending
	b.Pending = false
	return was
}

func (b *OpenTx) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	return b.Do(false, func(tx Transaction) error {
		return inChunks(p, a, func(p []byte, a message.Addr) error { return tx.ReadAt(ctx, p, a) })
	})
}

// Write returns an empty Written, because nothing reaches a log before the commit.
func (b *OpenTx) Write(ctx context.Context, p []byte, a message.Addr) (w client.Written, err error) {
	return w, b.Do(true, func(tx Transaction) error {
		return inChunks(p, a, func(p []byte, a message.Addr) error { return tx.WriteAt(ctx, p, a) })
	})
}

// inChunks calls do for parts of p that fit in one message.
func inChunks(p []byte, a message.Addr, do func(p []byte, a message.Addr) error) error {
	for len(p) > 0 {
		n := min(len(p), message.MaxData)
		if err := do(p[:n], a); err != nil {
			return err
		}
		p = p[n:]
		a = a + message.Addr(n)
	}
	return nil
}

func (b *OpenTx) Free(ctx context.Context, a message.Addr) error {
	return b.Do(true, func(tx Transaction) error { return tx.Free(ctx, a) })
}

func (b *OpenTx) Lookup(ctx context.Context, a message.Addr) (x message.Allocation, err error) {
	err = b.Do(false, func(tx Transaction) error {
		x, err = tx.Lookup(ctx, a)
		return err
	})
	return x, err
}

func (b *OpenTx) Named(ctx context.Context, name string) (a message.Addr, err error) {
	err = b.Do(false, func(tx Transaction) error {
		a, err = tx.Named(ctx, name)
		return err
	})
	return a, err
}

// NotInTransaction returns the error for an action that `abort` could not undo.
func NotInTransaction(action string) error {
	return message.Errorf(message.Unsupported, "cannot %s inside a transaction; run `commit` or `abort` first", action)
}

// EnterTransaction makes the following commands part of tx. The transaction stays open even if a feature's Begin function fails.
func (s *Shell) EnterTransaction(c *Call, tx Transaction) error {
	s.Tx = &OpenTx{Heap: s.Heap, Transaction: tx}
	s.Heap = s.Tx
	s.inTransaction.Store(true)
	for _, f := range features {
		if f.Begin != nil {
			if err := f.Begin(s, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// LeaveTransaction makes the following commands use the heap directly again.
func (s *Shell) LeaveTransaction() {
	s.Heap = s.Tx.Heap
	s.Tx = nil
	s.inTransaction.Store(false)
}

// recordFailure notes that a command failed in a transaction, because later commands may have depended on it. It ignores failures
// that cannot affect what is committed: those of `begin` and `commit` themselves, and any after a commit has been sent.
func (s *Shell) recordFailure(cmd string, err error) {
	b := s.Tx
	if b == nil || b.Sent || cmd == "commit" || cmd == "begin" {
		return
	}
	b.takePending() // otherwise the next command would be reported as pending
	b.Crashed = b.Crashed || message.CodeOf(err) == message.Internal
	if b.Failed == "" {
		b.Failed = cmp.Or(cmd, "a line with a syntax error")
	}
}

// markPending marks a result whose change takes effect only at the commit.
func (s *Shell) markPending(r Result) Result {
	if s.Tx == nil || !s.Tx.takePending() {
		return r
	}
	r.Text = strings.TrimSuffix(r.Text, "\n") + " (when committed)\n"
	r.Fields = append(r.Fields, Field{"pending", true})
	return r
}

// CleanupTimeout limits each request that releases something when the shell ends.
const CleanupTimeout = 3 * time.Second

// abortOpenTransaction aborts the transaction of a shell that ends.
func (s *Shell) abortOpenTransaction(ctx context.Context) {
	if s.Tx == nil {
		return
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), CleanupTimeout)
	defer cancel()
	text := "the transaction was not committed; nothing was changed"
	if err := s.Tx.Transaction.Abort(ctx); err != nil {
		text = err.Error()
	}

	s.LeaveTransaction()
	s.failed = true
	s.Console.Flush()
	s.Console.Say(format.Yellow, text)
}

// Within calls f with a context that makes table operations part of the transaction. change says that f, if it succeeds, makes a
// change that takes effect at the commit.
func (b *OpenTx) Within(ctx context.Context, change bool, f func(context.Context) error) error {
	return b.Do(change, func(t Transaction) error {
		tx, err := t.Tx(ctx)
		if err != nil {
			return err
		}
		return f(tx)
	})
}

func (b *OpenTx) TableGet(ctx context.Context, table, key string) (row client.TableRow, err error) {
	err = b.Within(ctx, false, func(ctx context.Context) error {
		row, err = b.Heap.TableGet(ctx, table, key)
		return err
	})
	return row, err
}

func (b *OpenTx) TablePut(
	ctx context.Context, table, key string, value []byte, ifVersion uint64,
) (row client.TableRow, err error) {
	err = b.Within(ctx, true, func(ctx context.Context) error {
		row, err = b.Heap.TablePut(ctx, table, key, value, ifVersion)
		return err
	})
	return row, err
}

func (b *OpenTx) TableScan(
	ctx context.Context, table string, q client.TableQuery,
) (rows []client.TableRow, next string, err error) {
	err = b.Within(ctx, false, func(ctx context.Context) error {
		rows, next, err = b.Heap.TableScan(ctx, table, q)
		return err
	})
	return rows, next, err
}

func (b *OpenTx) TableSave(ctx context.Context, table, key string, w io.Writer) (row client.TableRow, err error) {
	err = b.Within(ctx, false, func(ctx context.Context) error {
		row, err = b.Heap.TableSave(ctx, table, key, w)
		return err
	})
	return row, err
}

func (b *OpenTx) Document(ctx context.Context, name string) (d *client.Document, rev uint64, err error) {
	err = b.Within(ctx, false, func(ctx context.Context) error {
		d, rev, err = b.Heap.Document(ctx, name)
		return err
	})
	return d, rev, err
}

func (b *OpenTx) Documents(
	ctx context.Context, ns, from string, limit int,
) (rows []client.DocumentRow, next string, err error) {
	err = b.Within(ctx, false, func(ctx context.Context) error {
		rows, next, err = b.Heap.Documents(ctx, ns, from, limit)
		return err
	})
	return rows, next, err
}
