package commit

import (
	"context"
	"maps"
	"slices"
	"sync"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// Steps numbers and sends the logged messages of one attempt, and collects what the replies show. Messages that are not steps
// are safe to repeat, and go through the long-lived client.
type Steps struct {
	Client *rpc.Client // has the attempt's own client ID, and passes its logged messages to send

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

	// Options, which the attempt may set before it sends anything.
	InOrder    bool // use the long-lived client's numbers, so that a company refuses a delayed message after its later requests
	AwaitParts bool // the commit waits for all companies, whose replies have the versions of keys
	// ReservedEarlier means that the items take blocks that were reserved before the first attempt. If such a reservation has
	// lapsed, no further attempt can succeed.
	ReservedEarlier bool
}

type stepKey struct {
	company message.CompanyID
	op      message.Op
}

// stepOps are the operations that determine a transaction's outcome. Do not reorder them: sequence numbers depend on the order.
var stepOps = [...]message.Op{message.RESERVE, message.PREPARE, message.CHANGE}

// send sends a logged message of the attempt. A step normally gets the attempt's client ID and a deterministic sequence number. With
// InOrder, it is numbered like any other request of the long-lived client instead. That option is for a transaction with a fresh ID,
// which nobody repeats.
func (s *Steps) send(ctx context.Context, c message.CompanyID, m *message.Message) (*message.Message, error) {
	base := s.Client.Unkeyed()
	kind := slices.Index(stepOps[:], m.Op)
	if kind < 0 {
		a, err := base.Do(ctx, c, m)
		s.noteReply(c, m.Op, a)
		return a, err
	}

	if s.InOrder {
		base.AssignSeq(m)
		defer base.EndSeq(m.Seq)
	} else {
		s.mu.Lock()
		x := stepKey{c, m.Op}
		m.Client = s.Client.ID()
		m.Seq = s.sent[x]*uint64(len(stepOps)) + uint64(kind+1) // RESERVE gets 1, 4, 7...; PREPARE 2, 5, 8...; CHANGE 3, 6, 9...
		m.Low = 1                                               // the company keeps all replies
		s.sent[x]++
		s.mu.Unlock()
	}

	reply, mayBeApplied, err := s.Client.Try(ctx, c, m)
	s.noteReply(c, m.Op, reply)
	s.record(c, m.Op, reply, mayBeApplied)
	return reply, err
}

// record notes the log index of the reply to a step. If the step is the CHANGE that commits the transaction, it also notes
// whether that may have been applied.
func (s *Steps) record(c message.CompanyID, op message.Op, reply *message.Message, mayBeApplied bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reply != nil {
		mayBeApplied = reply.Status == message.Done || !idempotency.IsCertain(reply.Err())
		s.logged[c] = reply.Index
	}
	if mayBeApplied && op == message.CHANGE {
		s.maybeDecided = true
	}
}

// noteReply records the key version, blocking transaction or final refusal in a reply.
func (s *Steps) noteReply(c message.CompanyID, op message.Op, a *message.Message) {
	if a == nil || op == message.RESERVE { // after a refused reservation, the caller tries another company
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
	case !isFinalRefusal(a) && !(s.ReservedEarlier && lacksReservation(a)): // the next attempt may succeed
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
func (s *Steps) noteValidation(c message.CompanyID, a *message.Message) {
	if s != nil {
		s.noteReply(c, message.LOOK, a)
	}
}

// FailedCheck returns the company that has refused a check, and the check's number within its part, from 1. The number is 0 if no
// check is known to have failed.
func (s *Steps) FailedCheck() (_ message.CompanyID, number uint64) {
	if s.refusal == nil || s.refusal.Status != message.Conflict {
		return 0, 0
	}
	return s.refusedBy, s.refusal.CheckFailure().Check
}

// ForgetRefusal lets Once make another attempt although a company's refusal was final.
func (s *Steps) ForgetRefusal() { s.refusal = nil }

// Spanned reports whether an address has turned out to be stored in another company of a spanning allocation.
func (s *Steps) Spanned() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.spanned
}

// MaybeDecided reports whether the home company may have applied the CHANGE that commits the transaction.
func (s *Steps) MaybeDecided() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.maybeDecided
}

// Indexes returns the log index in each company's reply to its latest step.
func (s *Steps) Indexes() map[message.CompanyID]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.logged)
}

// LastVersions returns the version of the last key that was set in each company.
func (s *Steps) LastVersions() map[message.CompanyID]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.lastVersion)
}
