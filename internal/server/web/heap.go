package web

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/message"
)

// Heap is the node's client. Errors carry a message.Code, which determines the status. Every method returns soon after its context
// ends.
type Heap interface {
	api.Heap

	// These are the methods IdempotentAttempt, OpenDocuments and OpenTableWatch of client.Heap, with interfaces as results.
	Idempotent(id message.ClientID, a client.Attempt) Heap
	Watch(ctx context.Context, seen []client.Seen) (DocumentWatch, error)
	WatchKeys(ctx context.Context, table string, o client.WatchOptions) (TableWatch, error)
}

// DocumentWatch is implemented by the result of client.Heap.OpenDocuments.
type DocumentWatch interface {
	News() <-chan struct{}              // signaled when Next may have an event
	Next() (client.DocumentEvent, bool) // does not block; false means that no event is ready
	Wake()                              // signals News without an event
	Close()
}

// TableWatch is implemented by the result of client.Heap.OpenTableWatch.
type TableWatch interface {
	News() <-chan struct{}                                     // signaled when Next may have an event
	Next(ctx context.Context) (client.TableEvent, bool, error) // false means that no event is ready
	Position() string                                          // where a new watch can resume; sent as the event ID
	Close()
}

// Client is a client.Heap as a Heap.
type Client struct{ *client.Heap }

func (c Client) Idempotent(id message.ClientID, a client.Attempt) Heap {
	return Client{c.IdempotentAttempt(id, a)}
}

func (c Client) Watch(ctx context.Context, seen []client.Seen) (DocumentWatch, error) {
	d, err := c.Heap.OpenDocuments(ctx, seen)
	if err != nil { // a nil *DocumentWatch would make a non-nil interface
		return nil, err
	}
	return d, nil
}

func (c Client) WatchKeys(ctx context.Context, table string, o client.WatchOptions) (TableWatch, error) {
	t, err := c.Heap.OpenTableWatch(ctx, table, o)
	if err != nil {
		return nil, err
	}
	return t, nil
}
