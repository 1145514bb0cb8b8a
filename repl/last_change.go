package repl

import (
	"context"
	"errors"
	"slices"

	"dmalloc/client"
	"dmalloc/message"
)

// `receipt` proves the last change. A change without a receipt must therefore displace the receipt of the one before it.

var (
	// provableChanges are the commands that change data and can have a receipt.
	provableChanges = []string{"m", "f", "w", "cas", "add", "commit", againVerb, "kv put", "kv rm",
		"doc add", "doc set", "doc mv", "doc rm", "doc edit", "doc w", "doc load", "doc link"}
	// unprovableChanges are the commands that change data outside the logs that receipts cover.
	unprovableChanges = []string{"reg w", "reg load", "name", "name rm", "snap restore", "kv table", "kv drop", "kv gc",
		"ns add", "ns rm", "job add", "job rm", "map", "map accept", "unmap"}
)

// withReceipts requests receipts for the changes of a command if that is set. leaves returns those that were issued.
func (s *Shell) withReceipts(ctx context.Context) (_ context.Context, leaves func() []client.LeafID) {
	if !s.proving {
		return ctx, func() []client.LeafID { return nil }
	}
	ctx, got := client.WithReceipts(ctx)
	return ctx, got.Leaves
}

// recordChange remembers the receipts of a command that has ended, or why its change has none.
func (s *Shell) recordChange(c *call, leaves []client.LeafID, r result, err error) {
	if len(leaves) > 0 {
		s.proved, s.unproved = leaves, ""
		return
	}
	name := c.fullName()
	provable := slices.Contains(provableChanges, name)
	if !provable && !slices.Contains(unprovableChanges, name) {
		return
	}
	var why string
	switch {
	case provable && s.begun != nil && name != "commit": // it takes effect only with the commit
		return
	case err != nil && !outcomeUnknown(c.ctx, err), err == nil && r.changedNothing():
		return
	case err != nil:
		why = "may or may not have been made, and has no receipt"
	case provable && !s.proving:
		why = "was made while receipts were off; type `set receipts on` before the change that you want to prove"
	default:
		why = "has no receipt: receipts cover only allocations, frees, and changes of bytes, keys and documents that go through a company's log"
	}
	s.proved, s.unproved = nil, "the last change, `"+name+"`, "+why
}

// outcomeUnknown reports whether a command may have changed something although it failed.
func outcomeUnknown(ctx context.Context, err error) bool {
	code := message.CodeOf(err)
	return ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || code == message.Timeout || code == message.Unavailable || code == message.Internal
}

// changedNothing reports whether r is the result of a `cas` that did not swap or of a commit without changes.
func (r result) changedNothing() bool {
	return slices.ContainsFunc(r.fields, func(f field) bool {
		return f.name == "swapped" && f.value == false || f.name == "changes" && f.value == 0
	})
}
