package workload

import (
	"errors"
	"slices"
	"time"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// This file turns a finished request into operations in the histories of its cells. What it adds depends on the outcome:
//
//	answered                             the operation with its result (completed)
//	a read that failed                   nothing
//	a change that failed                 an optional operation, which may take effect at any later time, or never
//	a change that all errors denied      nothing, so the checker reports a violation if it took effect after all
//	a change that a fault may have lost  an optional operation, although it was answered
//
// A change that may take effect more than once also gets optional copies (recordOtherEffects).

// record adds a request to the histories of its cells. op is the request's operation with the stamps of its call and return, and
// x is the result of its attempts.
func (r *run) record(q *request, op history.Op, x delivery) {
	failed := x.err != nil

	// Keep the statistics and flags first. denyAll means that the error of every attempt has claimed that nothing was changed. An
	// unrecorded request is a step that its script checks itself. A request with once is never retried, and one with noCell
	// neither reads nor changes its cell.
	if q.changes() && x.attempts.denyAll(q) {
		r.countDenied()
	}
	if q.unrecorded && !q.once && x.leavesStepUndone(q) {
		r.lostStep.Store(true) // the script may leave objects behind, so the final checks must not report leaks
	}
	failedRead := failed && !q.changes()
	if q.noCell || q.unrecorded || failedRead {
		return
	}

	if failed {
		op.Return = history.Forever // it may take effect at any later time
		op.Via += ": " + message.CodeOf(x.err).String()
	}
	op.Expires = r.expiry(q, op)

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.expiresByWallClock(q.cells[0].kind) {
		for _, w := range r.windows { // allow for wrong clocks in the time of expiry
			w.widen(&op)
		}
	}
	for i, c := range q.cells {
		if x.attempts.deny(i) {
			c.noteDenied(op, x.err) // it stays out of the history, and is remembered only to explain a violation
		} else {
			r.recordInCell(q, op, x, i)
		}
	}
}

// leavesStepUndone reports whether a step of a script has failed without a final refusal, and is not sent again.
func (x delivery) leavesStepUndone(q *request) bool {
	sentAnew := errors.As(x.err, new(givenUpError)) // a hasty caller gave up, and sendAndRepeat sends it again as a new request
	refused := x.attempts.denyAll(q) && !transient(x.err)
	return x.err != nil && !sentAnew && !refused
}

// recordInCell adds a request to the history of its cell number i. r.mu is held.
func (r *run) recordInCell(q *request, op history.Op, x delivery, i int) {
	c := q.cells[i]
	failed := x.err != nil
	losses := r.overlapping(c, op, history.Discard) // the windows in which the cell may have lost changes

	// A request that lies entirely within such a window tells nothing, because whatever it did or saw may be lost. It is
	// recorded only if it has a TTL, because the history must know that the value may expire later.
	encloses := func(w *window) bool { return w.call < op.Call && op.Return < w.end }
	if !failed && q.ttl == 0 && slices.ContainsFunc(losses, encloses) {
		return
	}

	// A change may take effect more than once: if it is not atomic (extraEffects), and again after each loss.
	if q.changes() {
		r.recordOtherEffects(c, op, q.extraEffects+len(losses))
	}
	// Two kinds of answers match neither case below, and are not recorded: a read during a loss, which may have seen a value that
	// was then lost, and a refusal that says nothing about the cell.
	mayBeLost := len(losses) > 0 && q.changes()
	switch {
	case failed || mayBeLost:
		c.ops = append(c.ops, optional(op))
	case len(losses) == 0 && q.refusals[x.reply.code] != noEffect:
		c.add(q.completed(op, x.reply, i), x.reply.version)
	}
}

func (r *run) countDenied() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts.Denied++
}

// recordOtherEffects adds optional copies of a change to the history, so that it may take effect n more times, and once more
// before each restore that it overlaps. A loss or a restore discards the stored outcomes of requests, so the cluster then
// executes a retry as a new request.
func (r *run) recordOtherEffects(c *cell, op history.Op, n int) {
	c.ops = append(c.ops, slices.Repeat([]history.Op{optional(op)}, n)...)
	// Raced marks a request for a lock that was refused after several attempts. An earlier attempt may still arrive and win the
	// lock, which is then released.
	if op.Raced {
		late := optional(op)
		// With Raced, the checker lets this copy take effect only after the refusal. That holds only if nothing was lost (n is 0).
		late.Raced = n == 0
		late.Return = op.Return + int64(r.cfg.Patience)
		c.ops = append(c.ops, late)
	}

	// Add the effect that each restore may have undone. w.call and w.end are the stamps of the restore, and w.repeats counts how
	// often it was tried again.
	for _, w := range r.overlapping(c, op, history.Restore) {
		undone := optional(op)
		undone.Return = min(op.Return, w.end)
		if w.repeats == 0 { // there was a single restore, so the checker may place this copy only before it
			undone.Before = w.call
		}
		c.ops = append(c.ops, undone)
	}
}

// addOp adds to the history of a cell what a script has done.
func (r *run) addOp(c *cell, op history.Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.ops = append(c.ops, op)
}

// optional marks an operation as one that may or may not have taken effect.
func optional(op history.Op) history.Op {
	op.Unknown = true
	op.Optional = true
	op.Raced = false
	return op
}

// completed returns what an answered request did to its cell number i: op, filled in with the results from the reply a.
func (q *request) completed(op history.Op, a reply, i int) history.Op {
	switch q.refusals[a.code] {
	case absent, present: // the refusal has only shown the cell's value
		op.Do = history.Read
		op.Blind = false
	case mismatch: // the cell did not hold op.Old; equivalent to a failed swap that does not show the value
		op.Do = history.Swap
		op.Blind = true
	default: // a success
		// A blind swap that was not refused has succeeded. Any other has succeeded if it found the expected value.
		op.Swapped = op.Do == history.Swap && (op.Blind || a.values[0] == op.Old)
	}

	if q.chosen && op.Swapped { // the cluster has chosen the new value, such as a lock's token, and the reply has it
		op.Arg = a.values[0]
	}
	if !op.Blind && op.Do != history.Write {
		op.Got = a.values[min(i, len(a.values)-1)] // a request on all cells of a table has more cells than a reply has values
		op.Torn = a.torn
	}
	return op
}

// add appends a completed operation to the cell's history, and remembers the value that it has shown.
func (c *cell) add(op history.Op, version uint64) {
	c.ops = append(c.ops, op)
	switch {
	case op.Do == history.Read:
		c.seen = observation{op.Got, version}
	case op.Do == history.Write || op.Swapped:
		c.seen = observation{op.Arg, version}
	}
}

// expiry returns the earliest and the latest time at which the value of a request expires.
func (r *run) expiry(q *request, op history.Op) (at [2]int64) {
	if q.ttl == 0 {
		return at
	}
	slack := 2 * time.Millisecond // deadlines are whole milliseconds
	if r.expiresByWallClock(q.cells[0].kind) {
		slack += r.cfg.Skew
	}
	at = [2]int64{max(1, op.Call+int64(q.ttl-slack)), history.Forever} // at least 1, because 0 means that it never expires

	// Each new leader starts the TTL of a lock again, and the history does not know the leaders. So it has no latest time for a
	// lock, and the scenario expiring checks that instead.
	if op.Return != history.Forever && q.cells[0].kind != lockCell {
		at[1] = op.Return + int64(q.ttl+slack)
	}
	return at
}
