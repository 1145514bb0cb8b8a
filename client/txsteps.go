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

// txSteps sends the logged messages of one attempt at a transaction that must commit at most once, even if several processes retry
// it. The messages that determine the outcome (stepOps) get deterministic sequence numbers, computed from the operation and from
// how many such messages the company was sent before. A company therefore answers a retry with its first reply. All other messages
// are safe to repeat, and go through base.
type txSteps struct {
	base *Heap

	mu          sync.Mutex // guards what follows, because companies are asked concurrently
	sent        map[stepKey]uint64
	lastVersion map[message.CompanyID]uint64      // the version of the last key that was set in each company
	blockers    map[message.CompanyID]message.Txn // the prepared transactions that blocked this one
	refusal     *message.Message                  // the final refusal of the lowest company that gave one
	refusedBy   message.CompanyID
	spanned     bool // an address turned out to be stored in another company

	logged       map[message.CompanyID]uint64 // index of the log entry that holds the company's part
	maybeDecided bool                         // the home may have applied a CHANGE
	inOrder      bool                         // use base's sequence numbers, so that its later messages fence off a delayed attempt
	awaitParts   bool                         // the commit waits for all companies, whose replies have the versions of keys
}

type stepKey struct {
	company message.CompanyID
	op      message.Op
}

// stepOps are the operations that determine a transaction's outcome. Do not reorder them: sequence numbers depend on the order.
var stepOps = [...]message.Op{message.RESERVE, message.PREPARE, message.CHANGE}

// do is Heap.do for a logged message of the attempt, whose Heap is h.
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
		m.Seq = s.sent[x]*uint64(len(stepOps)) + uint64(kind+1)
		m.Low = 1 // the company keeps all replies
		s.sent[x]++
		s.mu.Unlock()
	}

	r := h.run(ctx, c, m)
	s.noteReply(c, m.Op, r.m)
	s.record(c, m.Op, r)
	return r.answer()
}

// record notes whether one of the stepOps may have been applied, and at which log index.
func (s *txSteps) record(c message.CompanyID, op message.Op, r result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maybe := r.mayBeApplied || errors.As(r.err, new(laggingError))
	if r.err == nil {
		maybe = r.m.Status == message.Done || !idempotency.IsCertain(r.m.Err())
		s.logged[c] = r.m.Index
	}
	if maybe && op == message.CHANGE {
		s.maybeDecided = true
	}
}

// noteReply records the key version, blocking transaction or final refusal in a reply.
func (s *txSteps) noteReply(c message.CompanyID, op message.Op, a *message.Message) {
	if a == nil || op == message.RESERVE {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case a.Status == message.Done:
		version := a.ChangeReply().Version
		if version > 0 && op != message.PREPARE && op != message.LOOK {
			s.lastVersion[c] = version
		}
	case op != message.PREPARE && op != message.CHANGE && op != message.LOOK: // other refusals do not determine the outcome
	case a.Status == message.Elsewhere:
		s.spanned = true
	case a.Status == message.Conflict && !a.Txn.IsZero():
		s.blockers[c] = a.Txn
	case !isFinalRefusal(a):
	case s.refusal == nil || c < s.refusedBy:
		s.refusal = a
		s.refusedBy = c
	}
}

// isFinalRefusal reports whether a company's refusal of its part ends the transaction, and not just one attempt at it.
func isFinalRefusal(a *message.Message) bool {
	noFailedCheck := a.Status == message.Conflict && a.CheckFailure().Check == 0
	if a.Status == message.Aborted || noFailedCheck {
		return false
	}
	return idempotency.IsFinal(a.Err())
}

// noteValidation is noteReply for checks that were validated without a log entry. s may be nil.
func (s *txSteps) noteValidation(c message.CompanyID, a *message.Message) {
	if s != nil {
		s.noteReply(c, message.LOOK, a)
	}
}

// commitOnce commits a transaction at most once, however often it is called with the same id. build adds the checks and changes,
// and may run several times. commitOnce retries as long as only other transactions block this one.
//
// Each attempt has its own client ID, and companies remember their refusals, so a repetition replays all attempts in order. To keep
// them few, commitOnce polls a blocking transaction with reads, which are not remembered. If ctx ends meanwhile, it returns a
// blockedError.
//
// After long contention, the replay alone would outlast every retry. So a repetition skips the attempts that this process has
// already seen fail, once the log indexes in the first replies show that the companies have not forgotten the transaction.
func (h *Heap) commitOnce(
	ctx context.Context,
	id message.ClientID,
	attempt idempotency.Attempt,
	build func(tx *Tx) error,
) (*Tx, error) {
	key := h.key
	h = h.unkeyed()   // for the messages that may be applied any number of times
	var origin string // identifies the transaction and the history in which it began
	var delay time.Duration
	for try := uint64(0); ; try++ {
		if origin != "" && try > maxReplayedAttempts {
			try = h.progress.Advance(fmt.Sprint(origin, h.directory().Generations()), try)
		}

		sum := sha256.Sum256(binary.LittleEndian.AppendUint64(id[:], try))
		k := h.derive(message.ClientID(sum[:len(id)]), true)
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

		tx.releaseReservations()
		if outcomeUnknown(err) {
			return tx, err
		}
		if k.steps.refusal != nil { // of several refusals, commit returns the one that arrived first
			return tx, k.steps.refusal.Err()
		}
		code := message.CodeOf(err)
		if code != message.Conflict && code != message.Aborted {
			return tx, err
		}

		if origin == "" && len(k.steps.logged) > 0 {
			period := time.Now().Truncate(message.ClientExpiry / 4) // a full replay in each period keeps the attempts from expiring
			origin = fmt.Sprint(id, try, k.steps.logged, period)
		}

		if code == message.Aborted {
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
// That company may have lost a part that the others have applied. It recognizes such a retry only by its age, so without one, the
// directory stores the generations that the first attempt saw. The transaction depends on the directory only after a recovery.
func (h *Heap) refuseRetryAfterRecovery(ctx context.Context, companies []message.CompanyID) error {
	if !h.attempt.Ageless() || !idempotency.CanPin(caller{h}) {
		return nil
	}

	recovered := func(id message.CompanyID) bool {
		c := h.directory().Company(id)
		return c != nil && c.Generation > c.Restored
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

	var now uint64
	first, err := idempotency.Pin(ctx, caller{h}, "generations", func() (uint64, error) {
		d, err := h.readDirectory(ctx)
		if err == nil {
			now = d.Generations()
		}
		return now, err
	})

	switch {
	case !slices.ContainsFunc(companies, recovered):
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
		a, err := h.do(ctx, c, message.New(message.LOOK))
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
	if refusal == nil || refusal.Status != message.Conflict {
		return -1
	}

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
