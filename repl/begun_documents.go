package repl

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
)

func (b *begun) MakeNamespace(context.Context, string, message.Pager) (message.Table, error) {
	return message.Table{}, apart("create a namespace")
}

func (b *begun) DropNamespace(context.Context, string) error {
	return apart("remove a namespace")
}

func (b *begun) Document(ctx context.Context, name string) (d *client.Document, rev uint64, err error) {
	err = b.within(ctx, false, func(ctx context.Context) error {
		d, rev, err = b.Heap.Document(ctx, name)
		return err
	})
	return d, rev, err
}

func (b *begun) Documents(ctx context.Context, ns, from string, most int) (rows []client.DocumentRow, next string, err error) {
	err = b.within(ctx, false, func(ctx context.Context) error {
		rows, next, err = b.Heap.Documents(ctx, ns, from, most)
		return err
	})
	return rows, next, err
}

func (b *begun) PutDocument(ctx context.Context, name string, d *client.Document, when uint64) (done client.Edited, err error) {
	err = b.within(ctx, true, func(ctx context.Context) error {
		done, err = b.Heap.PutDocument(ctx, name, d, when)
		return err
	})
	return done, err
}

func (b *begun) EditDocument(ctx context.Context, name string, e *client.DocumentEdit, when uint64) (done client.Edited, err error) {
	err = b.within(ctx, true, func(ctx context.Context) error {
		done, err = b.Heap.EditDocument(ctx, name, e, when)
		return err
	})
	return done, err
}

func (b *begun) DropDocument(ctx context.Context, name string, when uint64) error {
	return b.within(ctx, true, func(ctx context.Context) error { return b.Heap.DropDocument(ctx, name, when) })
}
