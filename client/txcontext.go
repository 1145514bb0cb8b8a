package client

import (
	"cmp"
	"context"
	"time"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// WithPast returns a context in which reads of memory, names, tables and documents see a snapshot. All other methods refuse that
// context with InvalidArgument. One goroutine may use it at a time.
func WithPast(ctx context.Context, p *Past) context.Context {
	return context.WithValue(ctx, scope.Key{}, p)
}

// A Tx is a context. It wraps the context of Atomically, and has itself as the value of scope.Key.

func (tx *Tx) Deadline() (time.Time, bool) { return tx.ctx.Deadline() }
func (tx *Tx) Done() <-chan struct{}       { return tx.ctx.Done() }
func (tx *Tx) Err() error                  { return tx.ctx.Err() }
func (tx *Tx) Value(key any) any {
	if key == (scope.Key{}) {
		return scoped{tx}
	}
	return tx.ctx.Value(key)
}

func txOf(ctx context.Context) *Tx {
	s, _ := ctx.Value(scope.Key{}).(scoped)
	return s.tx
}

// scoped is a transaction as the layers below see it in a context. Their interfaces document its methods, which are not part of the
// API of Tx.
type scoped struct{ tx *Tx }

var (
	_ memory.Transaction = scoped{}
	_ kv.TxLog           = scoped{}
)

func (s scoped) Join(cl *rpc.Client) error {
	if s.tx.h.RPC != cl {
		return message.Errorf(message.InvalidArgument, "the transaction belongs to a different Heap; use the Heap that started it")
	}
	return s.tx.usable()
}

func (s scoped) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	return s.tx.readAt(ctx, p, a)
}
func (s scoped) WriteAt(p []byte, a message.Addr) error         { return s.tx.WriteAt(p, a) }
func (s scoped) Free(ctx context.Context, a message.Addr) error { return s.tx.free(ctx, a) }

func (s scoped) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	return s.tx.malloc(ctx, size)
}

func (s scoped) Context() context.Context          { return s.tx.ctx }
func (s scoped) Len() int                          { return len(s.tx.items) }
func (s scoped) ItemsOf(key []byte) []int          { return s.tx.indexed().keys[string(key)] }
func (s scoped) Assign(i int, c message.CompanyID) { s.tx.items[i].company = c }

func (s scoped) At(i int) (message.CompanyID, *message.Item) {
	return s.tx.items[i].company, &s.tx.items[i].Item
}

func (s scoped) Append(c message.CompanyID, x message.Item) {
	s.tx.items = append(s.tx.items, txItem{Item: x, company: c})
	// The first key records the directory that the transaction was planned with. The commit checks it against later restores.
	s.tx.planned = cmp.Or(s.tx.planned, s.tx.h.RPC.Directory())
}
