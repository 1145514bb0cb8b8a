package client

import (
	"context"
	"time"

	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/scope"
)

// WithPast returns a context in which reads of memory, names, tables and documents see a snapshot. All other methods refuse that
// context with InvalidArgument. One goroutine may use it at a time.
func WithPast(ctx context.Context, p *Past) context.Context {
	return context.WithValue(ctx, scope.Key{}, p)
}

func snapshotOf(ctx context.Context) *Past { return kv.SnapshotOf(ctx) }

var errSnapshot = kv.ErrSnapshot

// A Tx is a context. It wraps the context of Atomically, and returns itself as the value of scope.Key.

func (tx *Tx) Deadline() (time.Time, bool) { return tx.ctx.Deadline() }
func (tx *Tx) Done() <-chan struct{}       { return tx.ctx.Done() }
func (tx *Tx) Err() error                  { return tx.ctx.Err() }
func (tx *Tx) Value(key any) any {
	if key == (scope.Key{}) {
		return tx
	}
	return tx.ctx.Value(key)
}

func txOf(ctx context.Context) *Tx {
	tx, _ := ctx.Value(scope.Key{}).(*Tx)
	return tx
}
