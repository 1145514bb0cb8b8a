package tables

import (
	"context"
	"io"
	"iter"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
)

// This file has the methods that behave differently between `begin` and `commit`. Operations on keys join the open transaction, and
// those that a transaction cannot include are refused.

// These values tell OpenTx.Within whether an operation makes a change that takes effect at the commit.
const (
	makesChange = true
	onlyReads   = false
)

func (b inTransaction) MakeTable(context.Context, message.Table) (message.Table, error) {
	return message.Table{}, repl.NotInTransaction("create a table")
}

func (b inTransaction) DropTable(context.Context, string) error {
	return repl.NotInTransaction("drop a table")
}

func (b inTransaction) TableTidy(context.Context, string) (int, error) {
	return 0, repl.NotInTransaction("garbage-collect a table")
}

func (b inTransaction) TablePutTTL(
	ctx context.Context, table, key string, value []byte, ifVersion uint64, ttl time.Duration,
) (row client.TableRow, err error) {
	err = b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		row, err = b.Heap.TablePutTTL(ctx, table, key, value, ifVersion, ttl)
		return err
	})
	return row, err
}

func (b inTransaction) TableLoadTTL(
	ctx context.Context, table, key string, from io.Reader, ifVersion uint64, ttl time.Duration,
) (row client.TableRow, err error) {
	err = b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		row, err = b.Heap.TableLoadTTL(ctx, table, key, from, ifVersion, ttl)
		return err
	})
	return row, err
}

func (b inTransaction) TableIncrement(
	ctx context.Context, table, key string, delta int64, ttl time.Duration,
) (x client.TableCounter, err error) {
	err = b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		x, err = b.Heap.TableIncrement(ctx, table, key, delta, ttl)
		return err
	})
	return x, err
}

func (b inTransaction) TableExpire(ctx context.Context, table, key string, ifVersion uint64, ttl time.Duration) error {
	return b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		return b.Heap.TableExpire(ctx, table, key, ifVersion, ttl)
	})
}

func (b inTransaction) TablePersist(ctx context.Context, table, key string, ifVersion uint64) error {
	return b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		return b.Heap.TablePersist(ctx, table, key, ifVersion)
	})
}

func (b inTransaction) TableRemove(ctx context.Context, table, key string, ifVersion uint64) error {
	return b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		return b.Heap.TableRemove(ctx, table, key, ifVersion)
	})
}

func (b inTransaction) TableCount(ctx context.Context, table, prefix string) (n uint64, err error) {
	err = b.tx.Within(ctx, onlyReads, func(ctx context.Context) error {
		n, err = b.Heap.TableCount(ctx, table, prefix)
		return err
	})
	return n, err
}

func (b inTransaction) TableRemovePrefix(ctx context.Context, table, prefix string) (n uint64, err error) {
	err = b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		n, err = b.Heap.TableRemovePrefix(ctx, table, prefix)
		return err
	})
	return n, err
}

func (b inTransaction) TableLoad(
	ctx context.Context, table, key string, from io.Reader, ifVersion uint64,
) (row client.TableRow, err error) {
	err = b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		row, err = b.Heap.TableLoad(ctx, table, key, from, ifVersion)
		return err
	})
	return row, err
}

func (b inTransaction) WatchTable(context.Context, string, client.WatchOptions) iter.Seq2[client.TableEvent, error] {
	return func(yield func(client.TableEvent, error) bool) {
		yield(client.TableEvent{}, repl.NotInTransaction("watch keys"))
	}
}
