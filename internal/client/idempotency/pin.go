package idempotency

import (
	"context"

	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// Lookup is what one attempt at a request has found out. Finding it must not have changed anything.
type Lookup[T any] struct {
	Value T
	Err   error
	// FoundIn is the company that has the value, from a directory that was read before the company answered. The directory refuses
	// retries once that company has been restored or recovered. It is nil for a value that no restore invalidates.
	FoundIn *message.Company
}

// Pin returns the first lookup that any attempt at the request has made under this label. Without a key it returns own.
func Pin[T any](ctx context.Context, cl *rpc.Client, label string, own Lookup[T]) (T, error) {
	if cl.Key() == nil || !IsFinal(own.Err) { // a temporary error must not become the outcome of all attempts
		return own.Value, own.Err
	}

	data := message.JSON(own.Value)
	if len(data) > message.MaxData {
		return own.Value, message.Errorf(message.InvalidArgument,
			"the result (%s) is too large to store for an idempotency key", message.SizeText(uint64(len(data))))
	}

	m := newRecord(cl, label, message.RecordRequest{Step: message.RecordResult}, data)
	switch c := own.FoundIn; {
	case own.Err != nil:
		m = newRefusal(cl, label, own.Err)
	case c != nil:
		message.Set(m, message.RecordRequest{Step: message.RecordLookup, Subject: uint64(c.ID), Generation: c.Generation})
	}

	first, err := cl.DoNumbered(ctx, rpc.DirectoryCompany, m)
	if err != nil {
		return own.Value, err
	}
	return decodeRecord[T](first)
}
