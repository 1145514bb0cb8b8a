package idempotency

import (
	"context"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// commitLabel is the label of the step that stores whether the change was committed or refused.
const commitLabel = "commit"

// Decide runs a change whose commit point is one directory message of op. The function run makes the change, and must send that
// message with the method ChangeDirectory of the Client that it receives.
//
// Under a key, all attempts have one outcome. If run fails with a final error, Decide stores that refusal under the client ID
// and request number of the commit. Whichever reaches the directory first, a commit or a refusal, is then the reply to all
// others.
//
// If another attempt has committed but has not stored its result, resume finishes the change. It gets the data of the
// message that was applied.
func Decide[T any](
	ctx context.Context,
	cl *rpc.Client,
	op message.Op,
	run func(*rpc.Client) (T, error),
	resume func(*rpc.Client, []byte) (T, error),
) (v T, err error) {
	if cl.Key() == nil {
		return run(cl.Unkeyed()) // this also clears the commit point of any enclosing change
	}

	// An earlier attempt may have finished the whole change.
	cl = cl.Subkey("change") // a request may make several changes, each with its own stored outcome
	result, found, err := EarlierResult[T](ctx, cl)
	if found || err != nil {
		return result, err
	}

	// StoreResult stores what this function returns, for later attempts.
	return StoreResult(ctx, cl, func() (v T, err error) {
		// decision is the stored reply to the commit, or nil if no attempt has committed or been refused.
		decision, err := query(ctx, cl, commitLabel)
		if err != nil {
			return v, err
		}

		if decision == nil {
			// The commit has the same client ID as the RECORDs with commitLabel, so they all share one stored reply.
			v, err = run(cl.WithCommitPoint(op, commitLabel))
			if err == nil {
				return v, nil
			}
			if ctx.Err() != nil && !IsFinal(err) { // no time remains to ask the directory
				return v, err
			}

			// This attempt has failed, but another one may have committed. Find out which outcome counts.
			runErr := err
			if IsFinal(runErr) {
				decision, err = sendRecord(ctx, cl, newRefusal(cl, commitLabel, runErr))
			} else { // a concurrent attempt may be the cause: its restore, for example, replaces the companies
				decision, _ = query(ctx, cl, commitLabel)
			}
			if decision == nil { // no outcome is known; err is that of run, or of storing its refusal
				return v, err
			}
		}

		// A refusal is stored, or else an attempt has committed and the change remains to be finished.
		if err := decision.Err(); err != nil {
			return v, err
		}
		v, err = resume(cl.Unkeyed(), decision.Data)
		return v, multistep.Interrupted(err, multistep.OutcomeUnknown) // an error must not say that nothing was changed
	})
}

// Once is Decide for a change that has no result and is complete at its commit point.
func Once(ctx context.Context, cl *rpc.Client, op message.Op, run func(*rpc.Client) error) error {
	_, err := Decide(ctx, cl, op,
		func(cl *rpc.Client) (struct{}, error) { return struct{}{}, run(cl) },
		func(*rpc.Client, []byte) (struct{}, error) { return struct{}{}, nil })
	return err
}
