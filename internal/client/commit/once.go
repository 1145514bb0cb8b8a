package commit

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file commits a transaction at most once, even if several processes repeat it under the same ID. It relies on companies
// storing their replies by client ID and sequence number, and makes both numbers deterministic:
//
//	repetition  one call of Once.Run with the transaction's ID. It makes attempts until one is not blocked.
//	attempt     one try at committing. Its client ID is a hash of the transaction's ID and the attempt's number.
//	step        a message of an attempt that determines its outcome (stepOps). Its sequence number depends only on its operation,
//	            and on how many such messages its company was sent before (Steps.send).
//
// A repetition therefore sends the same numbers as the first call, gets the stored replies, and reaches the same outcome.

// MaxReplayedAttempts is how many attempts a repetition replays before it looks for a shorter way to the outcome.
const MaxReplayedAttempts = 4

// Once is one repetition of a transaction.
type Once struct {
	Client     *rpc.Client
	ID         message.ClientID // of the transaction; the same in all repetitions
	Repetition rpc.Repetition   // all messages carry it
	Progress   *Progress        // of the long-lived client
}

// Run commits the transaction at most once, however often it is called with the same ID. attempt builds and commits it through
// steps.Client. Run calls it again if it was aborted, or blocked by other transactions.
//
// Each attempt has its own client ID, and companies remember their refusals. A repetition therefore replays the earlier
// attempts in order. For example, if attempts 0 and 1 were blocked and attempt 2 committed, a repetition gets the two stored
// refusals, and then the stored success. To keep the attempts few, Run waits for a blocking transaction by polling it with reads,
// which companies do not remember. If ctx ends meanwhile, IsBlocked is true of the error.
//
// After long contention, a repetition could time out while it replays the attempts. So once try exceeds MaxReplayedAttempts, it
// jumps to the furthest attempt that this process has reached, which Progress records under progressKey. The jump is safe
// only if the companies still have the replies to the skipped attempts. They do if the first replies carry the same log indexes
// as before. Those indexes are therefore part of progressKey: if they differ, no record is found, and nothing is skipped.
func (o Once) Run(ctx context.Context, attempt func(steps *Steps) error) error {
	base := o.Client.Unkeyed() // for the messages that may be applied any number of times
	var progressKey string     // the transaction's ID and the log indexes of its first replies; empty until there are any
	var delay time.Duration
	for try := uint64(0); ; try++ {
		if progressKey != "" && try > MaxReplayedAttempts { // skip the attempts that are known to have failed
			try = o.Progress.Advance(fmt.Sprint(progressKey, base.Directory().Generations()), try)
		}

		steps := o.newSteps(try)
		err := attempt(steps)
		if err == nil || OutcomeUnknown(err) {
			return err
		}

		// Go on only if the attempt was aborted, or blocked by other transactions.
		if steps.refusal != nil { // err depends on which refusal arrived first, but every repetition must return the same one
			return steps.refusal.Err()
		}
		code := message.CodeOf(err)
		if code != message.Conflict && code != message.Aborted {
			return err
		}

		if progressKey == "" && len(steps.logged) > 0 {
			// Companies forget a client ID that is idle for ClientExpiry. progressKey changes with the period, which forces a full
			// replay often enough to prevent that.
			period := time.Now().Truncate(message.ClientExpiry / 4)
			progressKey = fmt.Sprint(o.ID, try, steps.logged, period)
		}

		if code == message.Aborted { // a restore may be the cause
			base.Refresh(ctx)
		}
		for c, txn := range steps.blockers {
			Await(ctx, base, c, txn)
		}
		delay = Backoff.Next(delay)
		if ctx.Err() != nil || !wait.Sleep(ctx, rand.N(delay)) { // jitter keeps two transactions from blocking each other again
			return blockedError{err}
		}
	}
}

// newSteps begins an attempt, whose client ID depends only on the transaction's ID and on try.
func (o Once) newSteps(try uint64) *Steps {
	s := &Steps{
		sent:        map[stepKey]uint64{},
		lastVersion: map[message.CompanyID]uint64{},
		blockers:    map[message.CompanyID]message.Txn{},
		logged:      map[message.CompanyID]uint64{},
	}
	sum := sha256.Sum256(binary.LittleEndian.AppendUint64(o.ID[:], try))
	s.Client = o.Client.WithNumbering(message.ClientID(sum[:len(o.ID)]), o.Repetition, s.send)
	return s
}

type blockedError struct{ error }

func (b blockedError) Unwrap() error { return b.error }

// IsBlocked reports whether time ran out while other transactions blocked this one. That is not an outcome: another attempt with the
// same ID may commit, or may have committed.
func IsBlocked(err error) bool { return err != nil && errors.As(err, new(blockedError)) }

// StillBlocked is the error of a keyed request that timed out while it waited for other transactions. err is the last refusal.
func StillBlocked(err error) error {
	return message.Errorf(message.Timeout, "timed out while waiting for other transactions; the outcome is unknown (last error: %v)", err)
}

// OutcomeUnknown reports whether a transaction that failed with err may have committed.
func OutcomeUnknown(err error) bool {
	code := message.CodeOf(err)
	interrupted := code == message.Timeout || code == message.Unavailable || code == message.Canceled
	return interrupted && !rpc.IsDefinite(err)
}

// DirectoryWait bounds the time spent on storing or fetching a record in the directory, on which a transaction does not depend.
const DirectoryWait = time.Second

// refuseRetryAfterRecovery fails with TooOld if one of a transaction's companies has been recovered since its key was first used.
// That company may have lost a part that the others have applied.
//
// If the request states its age, the company recognizes such a repetition itself. Otherwise the first call pins the companies'
// generations in the directory, and each repetition compares them with the current ones. A failure to reach the directory fails
// the transaction only if one of its companies has been recovered.
func refuseRetryAfterRecovery(ctx context.Context, cl *rpc.Client, companies []message.CompanyID) error {
	if !cl.Repetition().Ageless() || cl.Key() == nil { // Ageless: it has a key, but does not state its age
		return nil
	}

	recovered := func(id message.CompanyID) bool {
		c := cl.Directory().Company(id)
		return c != nil && c.Generation > c.Restored // its current generation did not come from a restore
	}
	if !slices.ContainsFunc(companies, recovered) { // the transaction can do without the directory, so do not wait long for it
		limit := DirectoryWait + cl.Slack()
		if deadline, ok := ctx.Deadline(); ok {
			limit = min(limit, time.Until(deadline)/4)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}

	// A recovery raises a company's generation, and so the sum of all generations. now is the current sum, and first is the sum
	// that the first call with this key has pinned.
	var now uint64
	d, err := cl.Decided(ctx)
	if err == nil {
		now = d.Generations()
	}
	first, err := idempotency.Pin(ctx, cl, "generations", idempotency.Lookup[uint64]{Value: now, Err: err})

	switch {
	case !slices.ContainsFunc(companies, recovered): // checked again, because the directory has just been read
		return nil
	case err == nil && first != now:
		return message.Errorf(message.TooOld, evicted.Refusal)
	}
	return err
}
