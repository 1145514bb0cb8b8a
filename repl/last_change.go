package repl

import (
	"context"
	"errors"
	"slices"

	"dmalloc/client"
	"dmalloc/message"
)

// effect says whether a command changes the data that users store. `receipt` proves the last change, so a change without a
// receipt must displace the receipt of the one before it. The zero value is invalid.
type effect uint8

const (
	noChange   effect = iota + 1 // it reads, or acts on the cluster, the list of snapshots or the shell
	provable                     // it changes data and can have a receipt
	unprovable                   // it changes data outside the logs that receipts cover
)

// effect is that of the first form that fits c. Forms that begin with the same word have the same effect.
func (c *command) effect() effect {
	if forms := c.verb.fitting(c.args); len(c.verb.effects) > 1 && len(forms) > 0 {
		return c.verb.effects[slices.Index(c.verb.forms, forms[0])]
	}
	return c.verb.effects[0]
}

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
	name, effect := c.fullName(), c.effect()
	var why string
	switch {
	case effect == noChange, effect == provable && s.begun != nil && name != "commit": // the latter takes effect only with the commit
		return
	case err != nil && !outcomeUnknown(c.ctx, err), err == nil && r.changedNothing():
		return
	case err != nil:
		why = "has no receipt, because its outcome is unknown"
	case effect == provable && !s.proving:
		why = "was made while receipts were off; run `set receipts on` before the change that you want to prove"
	default:
		why = "has no receipt: receipts cover only allocations, frees, and writes to memory, keys and documents that go through a company's log"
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

// againVerb is the name of `again`.
const againVerb = "again"

// doubted adds to the error of a command how to repeat it, if it is not known whether it happened and it must not be done twice.
// before is what was in doubt when the command began.
func (s *Shell) doubted(v *verb, before uint64, err error) error {
	if now := s.heap.InDoubt(); now == 0 || now == before && v.name != againVerb {
		return err
	}
	return &message.Error{Code: message.CodeOf(err), Text: err.Error() + "; run `again` to retry without applying the change twice"}
}
