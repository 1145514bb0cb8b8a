package repl

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
)

func (b documentsTx) MakeNamespace(context.Context, string, message.Pager) (message.Table, error) {
	return message.Table{}, apart("create a namespace")
}

func (b documentsTx) DropNamespace(context.Context, string) error {
	return apart("remove a namespace")
}

func (b documentsTx) PutDocument(ctx context.Context, name string, d *client.Document, when uint64) (done client.Edited, err error) {
	err = b.tx.within(ctx, true, func(ctx context.Context) error {
		done, err = b.documentsHeap.PutDocument(ctx, name, d, when)
		return err
	})
	return done, err
}

func (b documentsTx) EditDocument(ctx context.Context, name string, e *client.DocumentEdit, when uint64) (done client.Edited, err error) {
	err = b.tx.within(ctx, true, func(ctx context.Context) error {
		done, err = b.documentsHeap.EditDocument(ctx, name, e, when)
		return err
	})
	return done, err
}

func (b documentsTx) DropDocument(ctx context.Context, name string, when uint64) error {
	return b.tx.within(ctx, true, func(ctx context.Context) error { return b.documentsHeap.DropDocument(ctx, name, when) })
}
