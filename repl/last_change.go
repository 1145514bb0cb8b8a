package repl

import (
	"context"
	"errors"
	"slices"

	"dmalloc/client"
	"dmalloc/message"
)

// Effect says whether a command changes the data that users store. The shell needs to know, because `receipt` proves the last
// change: after a change without a receipt, it must not show the receipt of an earlier one. The zero value is invalid.
type Effect uint8

const (
	NoChange   Effect = iota + 1 // it reads, or acts on the cluster, the list of snapshots or the shell
	Provable                     // it changes data and can have a receipt
	Unprovable                   // it changes data outside the logs that receipts cover
)

// effect returns the effect of the first form that fits c. Forms that begin with the same word have the same effect.
func (c *Command) effect() Effect {
	if forms := c.Verb.fitting(c.Args); len(c.Verb.Effects) > 1 && len(forms) > 0 {
		return c.Verb.Effects[slices.Index(c.Verb.Forms, forms[0])]
	}
	return c.Verb.Effects[0]
}

// withReceipts requests receipts for the changes of a command, after `set receipts on`. When the command has ended, leaves returns
// the IDs of its receipts. (Each identifies a leaf of a company's Merkle tree.)
func (s *Shell) withReceipts(ctx context.Context) (_ context.Context, leaves func() []client.LeafID) {
	if !s.receiptsOn {
		return ctx, func() []client.LeafID { return nil }
	}
	ctx, got := client.WithReceipts(ctx)
	return ctx, got.Leaves
}

// recordChange remembers the receipts of a command that has ended, or why its change has none.
func (s *Shell) recordChange(c *Call, leaves []client.LeafID, r Result, err error) {
	if len(leaves) > 0 {
		s.Receipts = leaves
		s.NoReceipt = ""
		return
	}

	// There are no new receipts. If the command has certainly changed nothing, the earlier change remains the last one.
	name := c.FullName()
	effect := c.effect()
	awaitsCommit := effect == Provable && s.Tx != nil && name != "commit"
	var why string
	switch {
	case effect == NoChange, awaitsCommit:
		return
	case err == nil && r.changedNothing():
		return
	case err != nil && !outcomeUnknown(c.Ctx, err):
		return
	case err != nil:
		why = "has no receipt, because its outcome is unknown"
	case effect == Provable && !s.receiptsOn:
		why = "was made while receipts were off; run `set receipts on` before the change that you want to prove"
	default:
		why = "has no receipt: receipts cover only allocations, frees, and writes to memory, keys and documents that go through a company's log"
	}
	s.Receipts = nil
	s.NoReceipt = "the last change, `" + name + "`, " + why
}

// outcomeUnknown reports whether a command may have changed something although it failed.
func outcomeUnknown(ctx context.Context, err error) bool {
	if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) {
		return true
	}
	code := message.CodeOf(err)
	return code == message.Timeout || code == message.Unavailable || code == message.Internal
}

// changedNothing reports whether r is the result of a `cas` that did not swap or of a commit without changes.
func (r Result) changedNothing() bool {
	return slices.ContainsFunc(r.Fields, func(f Field) bool {
		failedSwap := f.Name == "swapped" && f.Value == false
		emptyCommit := f.Name == "changes" && f.Value == 0
		return failedSwap || emptyCommit
	})
}

// AgainVerb is the name of `again`.
const AgainVerb = "again"

// suggestAgain adds advice to run `again` to the error of a non-idempotent command whose outcome is unknown. before is the value of
// Heap.InDoubt when the command started. If that value has not changed, the unknown outcome belongs to an earlier command, and the
// advice applies only if this command was `again` itself.
func (s *Shell) suggestAgain(v *Verb, before uint64, err error) error {
	now := s.Heap.InDoubt()
	if now == 0 || (now == before && v.Name != AgainVerb) {
		return err
	}

	if now != before {
		s.Retry = nil // it belongs to an earlier change, and `again` would call it instead of retrying this one
	}
	if s.claim.reference == LastAddress { // the command was an allocation, so its retry should set `_`
		s.mallocInDoubt = now
	}
	return &message.Error{Code: message.CodeOf(err), Text: err.Error() + "; run `again` to retry without applying the change twice"}
}

// AgainAllocates reports whether `again` would retry an allocation, and so should set `_`.
func (s *Shell) AgainAllocates() bool {
	return s.Retry == nil && s.mallocInDoubt != 0 && s.mallocInDoubt == s.Heap.InDoubt()
}
