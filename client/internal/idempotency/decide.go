package idempotency

import (
	"context"
	"math/rand/v2"

	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// Labels of the two steps of Decide.
const (
	commitLabel = "commit" // stores whether the change was committed or refused
	ResultLabel = "result" // stores the result of the finished change
)

// CommitPoint sends the one directory message of a change that carries the request's key.
type CommitPoint struct {
	op      message.Op
	client  message.ClientID // the same in all attempts
	attempt uint64           // random and not 0; it is sent as the token, which shows in the reply whose message was applied
}

// Matches reports whether m commits the change. p may be nil. Of the RESTORE messages only RestoreApply does, because a
// RestoreCancel merely cancels earlier plans.
func (p *CommitPoint) Matches(m *message.Message) bool {
	if p == nil || m.Op != p.op {
		return false
	}
	return m.Op != message.RESTORE || m.Value == message.RestoreApply
}

// Send sends m under the key. It fails if a concurrent attempt has committed, so that this attempt releases what it has prepared.
func (p *CommitPoint) Send(ctx context.Context, c Caller, m *message.Message) error {
	// All attempts send the same client ID and request number, so the directory applies only the first. Its reply repeats the
	// token of that one.
	m.Client = p.client
	m.Seq = 1
	m.Low = 1 // the client's oldest unfinished request, so the reply is still needed
	m.Token = p.attempt

	a, err := c.DoNumbered(ctx, m)
	switch {
	case err != nil:
		return err
	case a.Status == message.Done && a.Token != p.attempt:
		return message.Errorf(message.Aborted, "another attempt with the same idempotency key has already made this change")
	}
	return a.Err()
}

// Decide runs a change whose commit point is one directory message of op. The function run makes the change, and must send that
// message with the Commit method of the Caller that it receives.
//
// Under a key, all attempts have one outcome. If run fails with a final error, Decide stores that refusal under the client ID
// and request number of the commit. Whichever reaches the directory first, a commit or a refusal, is then the reply to all
// others.
//
// If another attempt has committed but has not stored its result, resume finishes the change. It gets the data of the
// message that was applied.
func Decide[C Caller, T any](
	ctx context.Context,
	c C,
	op message.Op,
	run func(C) (T, error),
	resume func(C, []byte) (T, error),
) (v T, err error) {
	if c.Key() == nil {
		return run(Unkeyed(c)) // this also clears the commit point of any enclosing change
	}

	// An earlier attempt may have finished the whole change.
	c = Subkey(c, "change") // a request may make several changes, each with its own stored outcome
	result, found, err := Recall[T](ctx, c, ResultLabel)
	if found || err != nil {
		return result, err
	}

	// PinResult stores what this function returns, for the Recall of later attempts.
	return PinResult(ctx, c, func() (v T, err error) {
		// decision is the stored reply to the commit, or nil if no attempt has committed or been refused.
		decision, err := Record(ctx, c, commitLabel, message.RecordQuery, nil, nil)
		if err != nil {
			return v, err
		}

		if decision == nil {
			// The commit has the same client ID as the RECORDs with commitLabel, so they all share one stored reply.
			commit := &CommitPoint{op: op, client: c.Key().stepID(commitLabel), attempt: rand.Uint64() | 1}
			v, err = run(c.WithCommitPoint(commit).(C))
			if err == nil {
				return v, nil
			}
			if ctx.Err() != nil && !IsFinal(err) { // no time remains to ask the directory
				return v, err
			}

			// This attempt has failed, but another one may have committed. Find out which outcome counts.
			runErr := err
			if IsFinal(runErr) {
				decision, err = Record(ctx, c, commitLabel, message.RecordRefusal, nil, runErr)
			} else { // a concurrent attempt may be the cause: its restore, for example, replaces the companies
				decision, _ = Record(ctx, c, commitLabel, message.RecordQuery, nil, nil)
			}
			if decision == nil { // no outcome is known; err is that of run, or of storing its refusal
				return v, err
			}
		}

		// A refusal is stored, or else an attempt has committed and the change remains to be finished.
		if err := decision.Err(); err != nil {
			return v, err
		}
		v, err = resume(Unkeyed(c), decision.Data)
		return v, multistep.Interrupted(err, multistep.OutcomeUnknown) // an error must not say that nothing was changed
	})
}

// Once is Decide for a change that has no result and is complete at its commit point.
func Once[C Caller](ctx context.Context, c C, op message.Op, run func(C) error) error {
	_, err := Decide(ctx, c, op,
		func(c C) (struct{}, error) { return struct{}{}, run(c) },
		func(C, []byte) (struct{}, error) { return struct{}{}, nil })
	return err
}
