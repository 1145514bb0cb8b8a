package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file commits a transaction at most once, even if several processes repeat it under the same ID. It relies on companies
// storing their replies by client ID and sequence number, and makes both numbers deterministic:
//
//	repetition  one call of commitOnce with the transaction's ID. It makes attempts until one is not blocked.
//	attempt     one try at committing. Its client ID is a hash of the transaction's ID and the attempt's number (commitOnce).
//	step        a message of an attempt that determines its outcome (stepOps). Its sequence number depends only on its operation,
//	            and on how many such messages its company was sent before (txSteps.do).
//
// A repetition therefore sends the same numbers as the first call, gets the stored replies, and reaches the same outcome.

// txSteps numbers and sends the logged messages of one attempt, and collects what the replies show. Messages that are not steps
// are safe to repeat, and go through base.
type txSteps struct {
	base *Heap // the long-lived Heap, which has no idempotency key

	mu   sync.Mutex         // guards sent and the next two groups, because companies are asked concurrently
	sent map[stepKey]uint64 // how many steps of each operation each company was sent

	// noteReply sets these.
	lastVersion map[message.CompanyID]uint64      // the version of the last key that was set in each company
	blockers    map[message.CompanyID]message.Txn // in each company, the prepared transaction that blocked this one
	refusal     *message.Message                  // of the final refusals, the one from the company with the lowest ID
	refusedBy   message.CompanyID                 // that company
	spanned     bool                              // an address belongs to a spanning allocation, and is stored in another company

	// record sets these.
	logged       map[message.CompanyID]uint64 // the log index in each company's reply to its latest step
	maybeDecided bool                         // the home company may have applied the CHANGE that commits the transaction

	// Options, which commitOnce's build function may set.
	inOrder    bool // use base's sequence numbers, so that a company refuses a delayed message after base's later requests
	awaitParts bool // the commit waits for all companies, whose replies have the versions of keys
	readsKeys  bool // the items depend on reads, so a repetition may build others
	// reservedEarlier means that the items take blocks that were reserved before the first attempt. If such a reservation has
	// lapsed, no further attempt can succeed.
	reservedEarlier bool
}

type stepKey struct {
	company message.CompanyID
	op      message.Op
}

// stepOps are the operations that determine a transaction's outcome. Do not reorder them: sequence numbers depend on the order.
var stepOps = [...]message.Op{message.RESERVE, message.PREPARE, message.CHANGE}

// do sends a logged message of the attempt, in place of Heap.do. h is the attempt's own Heap. A step normally gets the client
// ID of h and a deterministic sequence number. With inOrder, it is numbered like any other request of base instead. That option
// is for a transaction with a fresh ID, which nobody repeats.
func (s *txSteps) do(ctx context.Context, h *Heap, c message.CompanyID, m *message.Message) (*message.Message, error) {
	kind := slices.Index(stepOps[:], m.Op)
	if kind < 0 {
		a, err := s.base.do(ctx, c, m)
		s.noteReply(c, m.Op, a)
		return a, err
	}

	if s.inOrder {
		s.base.assignSeq(m)
		defer s.base.seqs.End(m.Seq)
	} else {
		s.mu.Lock()
		x := stepKey{c, m.Op}
		m.Client = h.id
		m.Seq = s.sent[x]*uint64(len(stepOps)) + uint64(kind+1) // RESERVE gets 1, 4, 7...; PREPARE 2, 5, 8...; CHANGE 3, 6, 9...
		m.Low = 1                                               // the company keeps all replies
		s.sent[x]++
		s.mu.Unlock()
	}

	r := h.run(ctx, c, m)
	s.noteReply(c, m.Op, r.m)
	s.record(c, m.Op, r)
	return r.answer()
}

// record notes the log index of the reply to a step. If the step is the CHANGE that commits the transaction, it also notes
// whether that may have been applied.
func (s *txSteps) record(c message.CompanyID, op message.Op, r result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	mayBeApplied := r.mayBeApplied || errors.As(r.err, new(laggingError)) // after a laggingError, the change is committed
	if r.err == nil {
		mayBeApplied = r.m.Status == message.Done || !idempotency.IsCertain(r.m.Err())
		s.logged[c] = r.m.Index
	}
	if mayBeApplied && op == message.CHANGE {
		s.maybeDecided = true
	}
}

// noteReply records the key version, blocking transaction or final refusal in a reply.
func (s *txSteps) noteReply(c message.CompanyID, op message.Op, a *message.Message) {
	if a == nil || op == message.RESERVE { // after a refused reservation, Tx.reserve tries another company
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	// The order matters: each case sees only the replies that the earlier ones have passed over. LOOK comes from noteValidation.
	case a.Status == message.Done:
		version := a.ChangeReply().Version
		if version > 0 && op != message.PREPARE && op != message.LOOK {
			s.lastVersion[c] = version
		}
	case op != message.PREPARE && op != message.CHANGE && op != message.LOOK: // other refusals do not determine the outcome
	case a.Status == message.Elsewhere:
		s.spanned = true
	case a.Status == message.Conflict && !a.Txn.IsZero(): // a.Txn is a prepared transaction that is in the way
		s.blockers[c] = a.Txn
	case !isFinalRefusal(a) && !(s.reservedEarlier && lacksReservation(a)): // the next attempt may succeed
	case s.refusal == nil || c < s.refusedBy:
		s.refusal = a
		s.refusedBy = c
	}
}

// isFinalRefusal reports whether a company's refusal of its part ends the transaction, and not just one attempt at it.
func isFinalRefusal(a *message.Message) bool {
	noFailedCheck := a.Status == message.Conflict && a.CheckFailure().Check == 0 // checks are numbered from 1
	if a.Status == message.Aborted || noFailedCheck {
		return false
	}
	return idempotency.IsFinal(a.Err())
}

// lacksReservation reports whether a is the refusal of a TakeBlock: a Conflict with neither a failed check nor a blocking transaction.
func lacksReservation(a *message.Message) bool {
	return a.Status == message.Conflict && a.Txn.IsZero() && a.CheckFailure().Check == 0
}

// noteValidation is noteReply for checks that were validated without a log entry. s may be nil.
func (s *txSteps) noteValidation(c message.CompanyID, a *message.Message) {
	if s != nil {
		s.noteReply(c, message.LOOK, a)
	}
}

// commitOnce commits a transaction at most once, however often it is called with the same id. build adds the checks and
// changes, and runs once for each attempt. commitOnce makes another attempt if the last one was aborted, or blocked by other
// transactions. The variable try numbers these attempts. The parameter attempt is unrelated to them: it describes this whole
// repetition, for example its age, and all messages carry it.
//
// Each attempt has its own client ID, and companies remember their refusals. A repetition therefore replays the earlier
// attempts in order. For example, if attempts 0 and 1 were blocked and attempt 2 committed, a repetition gets the two stored
// refusals, and then the stored success. To keep the attempts few, commitOnce waits for a blocking transaction by polling it
// with reads, which companies do not remember. If ctx ends meanwhile, it returns a blockedError.
//
// After long contention, a repetition could time out while it replays the attempts. So once try exceeds maxReplayedAttempts, it
// jumps to the furthest attempt that this process has reached, which h.progress records under progressKey. The jump is safe
// only if the companies still have the replies to the skipped attempts. They do if the first replies carry the same log indexes
// as before. Those indexes are therefore part of progressKey: if they differ, no record is found, and nothing is skipped.
func (h *Heap) commitOnce(
	ctx context.Context,
	id message.ClientID,
	attempt idempotency.Attempt,
	build func(tx *Tx) error,
) (*Tx, error) {
	key := h.key           // the caller's idempotency key, which each attempt's Heap gets too
	h = h.unkeyed()        // for the messages that may be applied any number of times
	var progressKey string // the transaction's ID and the log indexes of its first replies; empty until there are any
	var delay time.Duration
	for try := uint64(0); ; try++ {
		if progressKey != "" && try > maxReplayedAttempts { // skip the attempts that are known to have failed
			try = h.progress.Advance(fmt.Sprint(progressKey, h.directory().Generations()), try)
		}

		// Each attempt runs on its own Heap, k, whose client ID depends only on id and try.
		sum := sha256.Sum256(binary.LittleEndian.AppendUint64(id[:], try))
		const repeatable = true
		k := h.derive(message.ClientID(sum[:len(id)]), repeatable)
		k.key = key
		k.attempt = attempt
		k.steps = &txSteps{
			base:        h,
			sent:        map[stepKey]uint64{},
			lastVersion: map[message.CompanyID]uint64{},
			blockers:    map[message.CompanyID]message.Txn{},
			logged:      map[message.CompanyID]uint64{},
		}

		tx := &Tx{h: k, ctx: ctx}
		err := build(tx)
		if err == nil {
			err = tx.commit()
		}
		if err == nil {
			return tx, nil
		}

		// The attempt has failed. Go on only if it was aborted, or blocked by other transactions.
		tx.releaseReservations()
		if outcomeUnknown(err) {
			return tx, err
		}
		if k.steps.refusal != nil { // err depends on which refusal arrived first, but every repetition must return the same one
			return tx, k.steps.refusal.Err()
		}
		code := message.CodeOf(err)
		if code != message.Conflict && code != message.Aborted {
			return tx, err
		}

		if progressKey == "" && len(k.steps.logged) > 0 {
			// Companies forget a client ID that is idle for ClientExpiry. progressKey changes with the period, which forces a full
			// replay often enough to prevent that.
			period := time.Now().Truncate(message.ClientExpiry / 4)
			progressKey = fmt.Sprint(id, try, k.steps.logged, period)
		}

		if code == message.Aborted { // a restore may be the cause
			h.refresh(ctx)
		}
		for c, txn := range k.steps.blockers {
			h.awaitTransaction(ctx, c, txn)
		}
		delay = txBackoff.Next(delay)
		if ctx.Err() != nil || !wait.Sleep(ctx, rand.N(delay)) { // jitter keeps two transactions from blocking each other again
			return tx, blockedError{err}
		}
	}
}

// refuseRetryAfterRecovery fails with TooOld if one of a transaction's companies has been recovered since its key was first used.
// That company may have lost a part that the others have applied.
//
// If the request states its age, the company recognizes such a repetition itself. Otherwise the first call pins the companies'
// generations in the directory, and each repetition compares them with the current ones. A failure to reach the directory fails
// the transaction only if one of its companies has been recovered.
func (h *Heap) refuseRetryAfterRecovery(ctx context.Context, companies []message.CompanyID) error {
	if !h.attempt.Ageless() || h.key == nil { // Ageless: it has a key, but does not state its age
		return nil
	}

	recovered := func(id message.CompanyID) bool {
		c := h.directory().Company(id)
		return c != nil && c.Generation > c.Restored // its current generation did not come from a restore
	}
	if !slices.ContainsFunc(companies, recovered) { // the transaction can do without the directory, so do not wait long for it
		limit := resultWait + rpc.Slack(caller{h})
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
	first, err := idempotency.Pin(ctx, caller{h}, "generations", func() (uint64, error) {
		d, err := h.readDirectory(ctx)
		if err == nil {
			now = d.Generations()
		}
		return now, err
	})

	switch {
	case !slices.ContainsFunc(companies, recovered): // checked again, because the directory has just been read
		return nil
	case err == nil && first != now:
		return message.Errorf(message.TooOld, evicted.Refusal)
	}
	return err
}

// blockedError means that time ran out while other transactions blocked this one. It is not an outcome: another attempt with the
// same id may commit, or may have committed.
type blockedError struct{ error }

func (b blockedError) Unwrap() error { return b.error }

// preparedBackoff separates the polls of a prepared transaction that blocks another.
var preparedBackoff = backoff.Exponential{First: time.Millisecond, Max: 25 * time.Millisecond}

// awaitTransaction waits until a company has no prepared part of a transaction. It returns false if ctx ends first.
func (h *Heap) awaitTransaction(ctx context.Context, c message.CompanyID, txn message.Txn) bool {
	for delay := preparedBackoff.First; ; delay = preparedBackoff.Next(delay) {
		a, err := h.do(ctx, c, message.New(message.LOOK)) // an empty LOOK lists the prepared transactions
		if err == nil && a.Status == message.Done {
			prepared, _ := message.ParseDoubts(a.Data) // after a damaged list, the next attempt finds out
			if !slices.ContainsFunc(prepared, func(d message.Doubt) bool { return d.Txn == txn }) {
				return true
			}
		}
		if !wait.Sleep(ctx, delay) {
			return false
		}
	}
}

// outcomeUnknown reports whether a transaction that failed with err may have committed.
func outcomeUnknown(err error) bool {
	code := message.CodeOf(err)
	interrupted := code == message.Timeout || code == message.Unavailable || code == message.Canceled
	return interrupted && !rpc.IsDefinite(err)
}

// failedCheckIndex returns the index in tx.items of the check that failed, or -1 if it is unknown.
func (tx *Tx) failedCheckIndex() int {
	refusal, c := tx.h.steps.refusal, tx.h.steps.refusedBy
	if refusal == nil || refusal.Status != message.Conflict || lacksReservation(refusal) {
		return -1
	}

	// The refusal numbers the check within the company's encoded part, from 1, and not within tx.items. So take the encoding of
	// that check, and then encode each of tx.items alone, until one contains it.
	all, err := tx.parts()
	if err != nil {
		return -1
	}
	items, err := message.ParseItems(all[c])
	if err != nil || refusal.CheckFailure().Check > uint64(len(items)) {
		return -1
	}

	want := message.AppendItem(nil, &items[refusal.CheckFailure().Check-1])
	for i := range tx.items {
		one := Tx{h: tx.h, ctx: tx.ctx, items: tx.items[i : i+1]}
		part, err := one.parts()
		if err == nil && bytes.Contains(part[c], want) {
			return i
		}
	}
	return -1
}

// changedCompanies lists the companies in which a transaction changed something.
func (tx *Tx) changedCompanies() []message.CompanyID {
	all, err := tx.parts()
	if err != nil {
		return nil // the transaction has still committed
	}
	companies := []message.CompanyID{}
	for c, part := range all {
		items, _ := message.ParseItems(part)
		if slices.ContainsFunc(items, func(x message.Item) bool { return x.Changes() }) {
			companies = append(companies, c)
		}
	}
	slices.Sort(companies)
	return companies
}
