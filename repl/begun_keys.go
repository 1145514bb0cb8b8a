package repl

import (
	"context"
	"io"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// within does something with tables as a part of the transaction, which is then the context.
func (b *begun) within(ctx context.Context, change bool, f func(context.Context) error) error {
	return b.do(change, func(t Transaction) error {
		tx, err := t.Tx(ctx)
		if err != nil {
			return err
		}
		return f(tx)
	})
}

func (b *begun) MakeTable(context.Context, message.Table) (message.Table, error) {
	return message.Table{}, apart("create a table")
}

func (b *begun) DropTable(context.Context, string) error { return apart("drop a table") }

func (b *begun) TableTidy(context.Context, string) (int, error) {
	return 0, apart("garbage-collect a table")
}

func (b *begun) TableGet(ctx context.Context, table, key string) (row client.TableRow, err error) {
	err = b.within(ctx, false, func(ctx context.Context) error {
		row, err = b.Heap.TableGet(ctx, table, key)
		return err
	})
	return row, err
}

func (b *begun) TablePut(ctx context.Context, table, key string, value []byte, when uint64) (row client.TableRow, err error) {
	err = b.within(ctx, true, func(ctx context.Context) error {
		row, err = b.Heap.TablePut(ctx, table, key, value, when)
		return err
	})
	return row, err
}

func (b *begun) TablePutTTL(ctx context.Context, table, key string, value []byte, when uint64, ttl time.Duration) (row client.TableRow, err error) {
	err = b.within(ctx, true, func(ctx context.Context) error {
		row, err = b.Heap.TablePutTTL(ctx, table, key, value, when, ttl)
		return err
	})
	return row, err
}

func (b *begun) TableLoadTTL(ctx context.Context, table, key string, from io.Reader, when uint64, ttl time.Duration) (row client.TableRow, err error) {
	err = b.within(ctx, true, func(ctx context.Context) error {
		row, err = b.Heap.TableLoadTTL(ctx, table, key, from, when, ttl)
		return err
	})
	return row, err
}

func (b *begun) TableRemove(ctx context.Context, table, key string, when uint64) error {
	return b.within(ctx, true, func(ctx context.Context) error { return b.Heap.TableRemove(ctx, table, key, when) })
}

func (b *begun) TableScan(ctx context.Context, table string, q client.TableQuery) (rows []client.TableRow, next string, err error) {
	err = b.within(ctx, false, func(ctx context.Context) error {
		rows, next, err = b.Heap.TableScan(ctx, table, q)
		return err
	})
	return rows, next, err
}

func (b *begun) TableCount(ctx context.Context, table, prefix string) (n uint64, err error) {
	err = b.within(ctx, false, func(ctx context.Context) error {
		n, err = b.Heap.TableCount(ctx, table, prefix)
		return err
	})
	return n, err
}

func (b *begun) TableRemovePrefix(ctx context.Context, table, prefix string) (n uint64, err error) {
	err = b.within(ctx, true, func(ctx context.Context) error {
		n, err = b.Heap.TableRemovePrefix(ctx, table, prefix)
		return err
	})
	return n, err
}

func (b *begun) TableLoad(ctx context.Context, table, key string, from io.Reader, when uint64) (row client.TableRow, err error) {
	err = b.within(ctx, true, func(ctx context.Context) error {
		row, err = b.Heap.TableLoad(ctx, table, key, from, when)
		return err
	})
	return row, err
}

func (b *begun) TableSave(ctx context.Context, table, key string, w io.Writer) (row client.TableRow, err error) {
	err = b.within(ctx, false, func(ctx context.Context) error {
		row, err = b.Heap.TableSave(ctx, table, key, w)
		return err
	})
	return row, err
}
