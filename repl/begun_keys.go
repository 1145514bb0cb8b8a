package repl

import (
	"context"
	"io"
	"iter"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

func (b tablesTx) MakeTable(context.Context, message.Table) (message.Table, error) {
	return message.Table{}, apart("create a table")
}

func (b tablesTx) DropTable(context.Context, string) error { return apart("drop a table") }

func (b tablesTx) TableTidy(context.Context, string) (int, error) {
	return 0, apart("garbage-collect a table")
}

func (b tablesTx) TablePutTTL(ctx context.Context, table, key string, value []byte, when uint64, ttl time.Duration) (row client.TableRow, err error) {
	err = b.tx.within(ctx, true, func(ctx context.Context) error {
		row, err = b.tablesHeap.TablePutTTL(ctx, table, key, value, when, ttl)
		return err
	})
	return row, err
}

func (b tablesTx) TableLoadTTL(ctx context.Context, table, key string, from io.Reader, when uint64, ttl time.Duration) (row client.TableRow, err error) {
	err = b.tx.within(ctx, true, func(ctx context.Context) error {
		row, err = b.tablesHeap.TableLoadTTL(ctx, table, key, from, when, ttl)
		return err
	})
	return row, err
}

func (b tablesTx) TableRemove(ctx context.Context, table, key string, when uint64) error {
	return b.tx.within(ctx, true, func(ctx context.Context) error { return b.tablesHeap.TableRemove(ctx, table, key, when) })
}

func (b tablesTx) TableCount(ctx context.Context, table, prefix string) (n uint64, err error) {
	err = b.tx.within(ctx, false, func(ctx context.Context) error {
		n, err = b.tablesHeap.TableCount(ctx, table, prefix)
		return err
	})
	return n, err
}

func (b tablesTx) TableRemovePrefix(ctx context.Context, table, prefix string) (n uint64, err error) {
	err = b.tx.within(ctx, true, func(ctx context.Context) error {
		n, err = b.tablesHeap.TableRemovePrefix(ctx, table, prefix)
		return err
	})
	return n, err
}

func (b tablesTx) TableLoad(ctx context.Context, table, key string, from io.Reader, when uint64) (row client.TableRow, err error) {
	err = b.tx.within(ctx, true, func(ctx context.Context) error {
		row, err = b.tablesHeap.TableLoad(ctx, table, key, from, when)
		return err
	})
	return row, err
}

func (b tablesTx) WatchTable(context.Context, string, client.WatchOptions) iter.Seq2[client.TableEvent, error] {
	return func(yield func(client.TableEvent, error) bool) { yield(client.TableEvent{}, apart("watch keys")) }
}
