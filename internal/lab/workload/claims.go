package workload

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"dmalloc/client/batches"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// This file checks errors that claim that nothing was changed (WORKLOAD10). If all attempts of a request make that claim, the
// request is left out of the history, so any effect that it has violates WORKLOAD1.

// maxDenied is how many of those requests a cell remembers, to explain a violation.
const maxDenied = 128

// DeniesEffect reports whether an error tells its caller that the attempt has changed nothing, by its text or by the documented
// meaning of its code. It reads an error as a user would, and so shares no code with the client.
func DeniesEffect(err error) bool {
	if err == nil {
		return false
	}
	if _, ok := errors.AsType[laterCallError](err); ok {
		return false
	}
	if batch, ok := errors.AsType[*batches.Error](err); ok {
		mayHaveEffect := func(err error) bool { return !DeniesEffect(err) }
		return !slices.ContainsFunc(batch.Errors, mayHaveEffect)
	}

	text, code := err.Error(), message.CodeOf(err)
	// out_of_memory normally means that nothing was changed. An import that has written some rows is the documented exception.
	if strings.Contains(text, "the rows that were written remain") {
		return textDeniesEffect(text)
	}
	// If a request was canceled before it was sent, the text ends with "canceled". Otherwise it goes on to say that the outcome
	// is unknown.
	canceledUnsent := code == message.Canceled && strings.HasSuffix(text, "canceled")
	return canceledUnsent || textDeniesEffect(text) || codeDeniesEffect(code)
}

func textDeniesEffect(text string) bool {
	text = strings.ToLower(text)
	claims := []string{"nothing was changed", "nothing was allocated", "nothing was written", "nothing was sent"}
	return slices.ContainsFunc(claims, func(claim string) bool { return strings.Contains(text, claim) })
}

// codeDeniesEffect reports whether a code is documented to mean that nothing was changed. The field Done of its explanation is
// the answer to "Was anything changed?" in docs/reference/errors.md.
func codeDeniesEffect(code message.Code) bool {
	answer := message.Explain(code).Done
	return strings.HasPrefix(answer, "No.") || strings.HasPrefix(answer, "Not by this attempt.")
}

// laterCallError is the error of the second call of a request that consists of two. It says nothing about the first.
type laterCallError struct{ error }

func (e laterCallError) Unwrap() error { return e.error }

// ofLaterCall marks an error, which may be nil, as a laterCallError.
func ofLaterCall(err error) error {
	if err == nil {
		return nil
	}
	return laterCallError{err}
}

// attempts holds the error of each attempt at a request, which is nil for one that was answered.
type attempts []error

// deny reports whether every attempt has claimed to leave the request's cell number i unchanged. An error applies only to its own
// attempt, and in a batch only to its own element.
func (all attempts) deny(i int) bool {
	for _, err := range all {
		if batch, ok := errors.AsType[*batches.Error](err); ok && i < len(batch.Errors) {
			err = batch.Errors[i]
		}
		if !DeniesEffect(err) {
			return false
		}
	}
	return len(all) > 0
}

// denyAll reports whether deny is true for every cell of q.
func (all attempts) denyAll(q *request) bool {
	for i := range q.cells {
		if !all.deny(i) {
			return false
		}
	}
	return true
}

// noteDenied remembers a call whose error, claim, says that it has had no effect. checkCell uses such calls. Set.mu is held.
func (c *cell) noteDenied(op history.Op, claim error) {
	op.Via += fmt.Sprintf(": %q", claim)      // Via is the call's description in findings
	c.denied = append(c.denied, optional(op)) // optional: the checker may or may not let it take effect
	if len(c.denied) > maxDenied {
		c.denied = slices.Delete(c.denied, 0, 1)
	}
}

// checkCell checks the history ops of a cell. denied has the calls that were left out, because they claimed to have had no
// effect. If adding one of them would explain a violation, the finding is a false claim. It names all such calls, because the
// history cannot show which one is at fault.
func checkCell(name string, ops, denied []history.Op) *history.Finding {
	f := history.CheckObject(name, ops)
	if f == nil || f.Check != history.NotLinear {
		return f
	}

	var suspects []string
	for _, op := range denied {
		other := history.CheckObject(name, append(slices.Clone(ops), op))
		explains := other == nil || other.At > f.At // with the call, the history is legal, or at least fails later
		if explains {
			suspects = append(suspects, history.ObjectLine(op))
		}
	}
	if suspects != nil {
		f.Check = history.FalseClaim
		f.Text = fmt.Sprintf(
			"any of these calls would explain the history, if it has taken effect although its error denies that:\n%s\nwithout them, %s",
			strings.Join(suspects, "\n"), f.Text)
	}
	return f
}
