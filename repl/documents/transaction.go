package documents

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
)

// This file has the methods that behave differently between `begin` and `commit`. Changes to documents join the open transaction,
// and changes to namespaces are refused.

// makesChange tells OpenTx.Within that an operation makes a change that takes effect at the commit.
const makesChange = true

func (b inTransaction) MakeNamespace(context.Context, string, message.Pager) (message.Table, error) {
	return message.Table{}, repl.NotInTransaction("create a namespace")
}

func (b inTransaction) DropNamespace(context.Context, string) error {
	return repl.NotInTransaction("remove a namespace")
}

func (b inTransaction) PutDocument(
	ctx context.Context, name string, d *client.Document, ifVersion uint64,
) (done client.Edited, err error) {
	err = b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		done, err = b.Heap.PutDocument(ctx, name, d, ifVersion)
		return err
	})
	return done, err
}

func (b inTransaction) EditDocument(
	ctx context.Context, name string, e *client.DocumentEdit, ifVersion uint64,
) (done client.Edited, err error) {
	err = b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		done, err = b.Heap.EditDocument(ctx, name, e, ifVersion)
		return err
	})
	return done, err
}

func (b inTransaction) DropDocument(ctx context.Context, name string, ifVersion uint64) error {
	return b.tx.Within(ctx, makesChange, func(ctx context.Context) error {
		return b.Heap.DropDocument(ctx, name, ifVersion)
	})
}
