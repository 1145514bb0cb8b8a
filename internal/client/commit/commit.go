package commit

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Backoff limits the random pause before a transaction is tried again.
var Backoff = backoff.Exponential{First: time.Millisecond, Max: 100 * time.Millisecond}

// Transaction is a transaction that is ready to be sent.
type Transaction struct {
	Client *rpc.Client
	Steps  *Steps // nil outside Once

	Parts map[message.CompanyID][]byte // encoded items
	// Logged is set if the transaction changes something, or if its outcome must be remembered.
	Logged bool
	// NameChecks returns the checks for a company's part. It may be nil.
	NameChecks func(message.CompanyID) []message.NameCheck
}

// request returns the message that carries a company's part.
func (t *Transaction) request(op message.Op, c message.CompanyID) *message.Message {
	m := message.New(op)
	m.Data = t.Parts[c]
	if t.NameChecks != nil {
		m.NameChecks = t.NameChecks(c)
	}
	return m
}

// Commit applies the parts atomically. There must be at least one.
func (t Transaction) Commit(ctx context.Context) error {
	companies := make([]message.CompanyID, 0, len(t.Parts))
	for c := range t.Parts {
		companies = append(companies, c)
	}
	slices.Sort(companies)

	if len(companies) == 1 {
		m := t.request(message.CHANGE, companies[0])
		if !t.Logged {
			m.Op = message.LOOK
		}
		_, err := sendPart(ctx, t.Client, t.Steps, companies[0], m)
		return err
	}

	// If the data keeps changing during the validation, even a transaction with only checks needs the two-phase commit.
	if !t.Logged {
		if valid, err := t.Validate(ctx, companies); valid || err != nil {
			return err
		}
	}
	if err := refuseRetryAfterRecovery(ctx, t.Client, companies); err != nil {
		return err
	}
	return t.commitInTwoPhases(ctx, companies[0], companies[1:])
}

// commitInTwoPhases has the other companies prepare, and then the home decide.
func (t Transaction) commitInTwoPhases(ctx context.Context, home message.CompanyID, others []message.CompanyID) error {
	cl := t.Client
	m := t.request(message.CHANGE, home)
	m.Txn = cl.BeginTxn()
	defer cl.EndSeq(m.Txn.Seq)
	m.Index = GenerationStart(cl.Directory(), home)
	for _, c := range others { // Blocks lists the participants
		m.Blocks = append(m.Blocks, message.Block{Company: c})
	}

	everyOwner, err := t.prepare(ctx, m.Txn, home, others)
	if err == nil {
		_, err = sendPart(ctx, cl, t.Steps, home, m)
	}
	if err != nil {
		// A participant or the home has refused, or a reply is missing.
		committed := Abort(ctx, cl, m.Txn, home, m.Blocks) != nil
		if !committed {
			return err
		}
		// Only the reply was lost. From here on, err can only say that the receipt is missing, and phase two runs regardless.
		err = cl.ResolveInDoubt(ctx, home, m)
	}

	// Phase two. The transaction has committed. Until a participant learns that, its readers ask the home, so this phase can
	// usually run in the background. If it is awaited, only lagging owners are reported: the cluster completes the commit after
	// other errors.
	needsVersions := t.Steps != nil && t.Steps.AwaitParts
	allocatesOrFrees := func(c message.CompanyID) bool { return changesAllocations(t.Parts[c]) }
	if everyOwner || needsVersions || slices.ContainsFunc(others, allocatesOrFrees) {
		if concludeErr := Conclude(ctx, cl, home, m.Txn, others); rpc.IsLagging(concludeErr) {
			return concludeErr
		}
		return err
	}
	concludeAsync(cl, home, m.Txn, others)
	return err
}

// prepare runs phase one. everyOwner says that the commit must not return until the participants' owners have applied it. The
// cluster's setting `--acks all` demands that, and so can a participant whose part changes data that was allocated so.
func (t Transaction) prepare(
	ctx context.Context, txn message.Txn, home message.CompanyID, others []message.CompanyID,
) (everyOwner bool, _ error) {
	var demanded atomic.Bool
	demanded.Store(message.AcksDefault.All(t.Client.Directory().Settings.Acks))

	errs := make([]error, len(others)) // kept in order, so that the combined error does not depend on which reply came first
	_ = wait.Each(others, func(c message.CompanyID) error {
		m := t.request(message.PREPARE, c)
		m.Txn = txn
		m.Value = uint64(home) // the company that the participant asks for the outcome
		a, err := sendPart(ctx, t.Client, t.Steps, c, m)
		if err == nil && a.PrepareReply().Acks == message.AcksAll {
			demanded.Store(true)
		}
		errs[slices.Index(others, c)] = err
		return nil
	})
	return demanded.Load(), combine(errs)
}

// changesAllocations reports whether a part of a transaction allocates or frees. Lookups do not ask the home about prepared
// transactions, as reads do, so such a part must be applied before the commit returns.
func changesAllocations(part []byte) bool {
	items, _ := message.ParseItems(part) // the client has just encoded them
	return slices.ContainsFunc(items, func(x message.Item) bool {
		return x.Kind == message.TakeBlock || x.Kind == message.FreeBlock
	})
}

// SendPart sends a company its part of a transaction. If a prepared transaction blocks it, and that one's home has already decided,
// SendPart first commits or aborts it in this company and then retries. The blocker may be this client's previous transaction.
func SendPart(ctx context.Context, cl *rpc.Client, c message.CompanyID, m *message.Message) (*message.Message, error) {
	return sendPart(ctx, cl, nil, c, m)
}

// sendPart is SendPart, but leaves a blocker to Once if steps is not nil.
func sendPart(ctx context.Context, cl *rpc.Client, steps *Steps, c message.CompanyID, m *message.Message) (*message.Message, error) {
	for {
		a, err := cl.Do(ctx, c, m)
		if err != nil {
			return nil, err
		}
		if m.Op == message.LOOK {
			steps.noteValidation(c, a)
		}
		err = refusalOf(c, a)
		// In a Conflict, a.Txn is the prepared transaction that is in the way, if there is one.
		blockedByOther := message.CodeOf(err) == message.Conflict && !a.Txn.IsZero() && a.Txn != m.Txn
		if !blockedByOther || steps != nil {
			return a, err
		}

		// Ask the blocker's home for its state, and end the blocker in this company if it is decided.
		look := message.New(message.LOOK)
		look.Txn = a.Txn
		reply, failed := cl.Do(ctx, a.LockConflict().Home, look)
		if failed != nil || reply.Status != message.Done || reply.LookReply().State == message.TxnUndecided {
			return a, err
		}

		end := message.COMMITPREPARED
		if reply.LookReply().State == message.TxnEnded { // ended at its home but still prepared here, so it was aborted
			end = message.ABORT
		}
		if cl.SendTxnOp(ctx, c, end, a.Txn) != nil {
			return a, err
		}
	}
}

// MaxValidationRounds limits the rounds of Validate. After that, a read-only transaction uses two-phase commit.
const MaxValidationRounds = 3

// Validate reports whether all checks of a transaction hold at one instant, without writing to any log. They do if they
// hold in two consecutive rounds over all companies, and nothing has changed between the rounds.
func (t Transaction) Validate(ctx context.Context, companies []message.CompanyID) (bool, error) {
	before := make([]uint64, len(companies))
	for try := range MaxValidationRounds {
		now := make([]uint64, len(companies))
		var wg sync.WaitGroup
		errs := make([]error, len(companies))
		for i, c := range companies {
			wg.Go(func() {
				a, err := t.Client.Do(ctx, c, t.request(message.LOOK, c))
				if err == nil {
					t.Steps.noteValidation(c, a)
					now[i] = a.Index // reveals changes that the checks miss, such as a key that was added and removed
					err = refusalOf(c, a)
				}
				errs[i] = err
			})
		}
		wg.Wait()

		if err := combine(errs); err != nil {
			return false, err
		}
		if try > 0 && slices.Equal(before, now) {
			return true, nil
		}
		before = now
	}
	return false, nil
}

// GenerationStart returns the first log index of a company's current generation. A transaction sends it to its home, which can then
// tell whether it was restored or recovered after the transaction began.
func GenerationStart(d *message.Directory, home message.CompanyID) uint64 {
	if c := d.Company(home); c != nil {
		return c.Generation<<message.IndexBits + 1 // the high bits of a log index are the generation
	}
	return 0
}
