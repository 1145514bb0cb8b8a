package memory

import (
	"context"
	"math/rand/v2"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// This file has the lookups, reads and writes at the addresses of programs that run with --threads (message.Addr.Sparse).

func (mc *Client) lookupSparse(ctx context.Context, a message.Addr) (message.Allocation, error) {
	page := a &^ (message.PageSize - 1)
	r, err := mc.findSparseRange(ctx, page, message.MaxSparseRange)
	if err != nil {
		return message.Allocation{}, err
	}
	return r.Allocation(), nil
}

// findSparse returns the range of n bytes at a. action is "read" or "write".
func (mc *Client) findSparse(ctx context.Context, action string, n int, a message.Addr) (sparseRange, error) {
	r, err := mc.findSparseRange(ctx, a, uint64(n))
	switch {
	case err != nil || r.Size == uint64(n):
		return r, err
	case r.Size == message.MaxSparseRange:
		return r, message.Errorf(message.OutOfBounds, "cannot %s %s at %s: the limit for a program that runs with --threads is %s; "+
			"nothing was changed", action, message.SizeText(uint64(n)), a, message.SizeText(r.Size))
	}
	return r, message.Errorf(message.OutOfBounds, "cannot %s %s at %s: the program has not touched the page at %s, "+
		"so only %s are accessible; nothing was changed",
		action, message.SizeText(uint64(n)), a, a+message.Addr(r.Size), message.SizeText(r.Size))
}

func (mc *Client) readSparse(ctx context.Context, p []byte, a message.Addr) error {
	r, err := mc.findSparse(ctx, "read", len(p), a)
	if err != nil {
		return err
	}
	return r.Read(ctx, p)
}

func (mc *Client) writeSparse(ctx context.Context, p []byte, a message.Addr) error {
	if mc.Key() != nil {
		return mc.writeSparseKeyed(ctx, p, a)
	}
	r, err := mc.findSparse(ctx, "write", len(p), a)
	if err != nil {
		return err
	}
	return r.Write(ctx, p)
}

// writeSparseKeyed is writeSparse under an idempotency key. No log has the write, so the directory records two things: the only
// attempt that may send it, and then that attempt's outcome. A retry that finds only the first cannot know the outcome.
func (mc *Client) writeSparseKeyed(ctx context.Context, p []byte, a message.Addr) error {
	writerLabel := "sparse writer " + a.String()
	outcomeLabel := "sparse outcome " + a.String()
	if _, done, err := idempotency.Recall[struct{}](ctx, mc.Client, outcomeLabel); done || err != nil {
		return err
	}

	r, outcome := mc.findSparse(ctx, "write", len(p), a)
	if !idempotency.IsFinal(outcome) { // leave the write to a later attempt
		return outcome
	}

	self := rand.Uint64()
	writer, err := idempotency.Pin(ctx, mc.Client, writerLabel, idempotency.Lookup[uint64]{Value: self})
	if err != nil {
		return err
	}
	if writer != self {
		return message.Errorf(message.Unavailable, "an earlier attempt with this idempotency key has begun the write at %s; %s; "+
			"read the memory to find out", a, multistep.OutcomeUnknown)
	}

	if outcome == nil {
		outcome = r.Write(ctx, p)
	}
	// If this fails, the caller still learns the outcome, and a retry is told that it is unknown.
	_, _ = idempotency.Pin(ctx, mc.Client, outcomeLabel, idempotency.Lookup[struct{}]{Err: outcome})
	return outcome
}
