package commit

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file ends two-phase commits, and waits for their end.

// Conclude runs the second phase of a transaction that its home company has committed. It sends the commit to the other
// companies, and then lets the home forget the transaction (FINISH). The committing client normally calls it, often in the
// background. If that fails, the cluster completes the transaction.
func Conclude(ctx context.Context, cl *rpc.Client, home message.CompanyID, txn message.Txn, others []message.CompanyID) error {
	err := wait.Each(others, func(c message.CompanyID) error {
		err := cl.SendTxnOp(ctx, c, message.COMMITPREPARED, txn)
		if message.CodeOf(err) == message.NotAllocated { // committed long ago, and forgotten since
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return cl.SendTxnOp(ctx, home, message.FINISH, txn)
}

// concludeAsync runs Conclude in the background. It returns once the commit has been sent to every participant, without waiting for
// replies. The client's next requests are thus sent after the commit, and do not run into its own prepared transaction.
func concludeAsync(cl *rpc.Client, home message.CompanyID, txn message.Txn, others []message.CompanyID) {
	allSent := cl.Commits.Expect(txn, len(others))
	cl.Background(func(ctx context.Context) {
		_ = Conclude(ctx, cl, home, txn, others) // after an error, the cluster completes the transaction
		cl.Commits.MarkSent(txn, len(others))    // stops the wait for the messages that could not be sent
	})
	<-allSent
}

// Abort aborts a transaction: first at its home company, so that a commit that is still in flight is refused, and then at the
// participants. Those that it cannot reach ask the home later. If the transaction turns out to have committed, Abort returns the
// reply that its COMMIT would have got; otherwise it returns nil.
func Abort(ctx context.Context, cl *rpc.Client, txn message.Txn, home message.CompanyID, others []message.Block) *message.Message {
	ctx, cancel := cl.WithTimeout(context.WithoutCancel(ctx), rpc.CleanupTimeout)
	defer cancel()

	m := message.New(message.OUTCOME)
	m.Txn = txn
	answer, err := cl.Do(ctx, home, m)
	if err != nil || answer.Status != message.Done {
		return nil // the outcome is unknown; the participants will ask the home
	}
	if outcome := answer.OutcomeReply(); outcome.Committed {
		message.Set(answer, message.AllocatedReply{Size: outcome.Size, Serial: outcome.Serial, Tag: outcome.Tag})
		return answer
	}

	wait.Each(others, func(b message.Block) error {
		m := message.New(message.ABORT)
		m.Txn = txn
		_, err := cl.Do(ctx, b.Company, m)
		return err
	})
	return nil
}

// Settle completes a two-phase commit whose client has gone silent. company has prepared its part of the transaction txn, or has
// reserved its part of an allocation that spans companies. Settle asks home, the company that records the decision, for the
// outcome. It then commits or aborts the part in company.
//
// Owners call it for abandoned parts, and so does a client that creates a snapshot.
func Settle(ctx context.Context, cl *rpc.Client, company, home message.CompanyID, txn message.Txn) error {
	m := message.New(message.OUTCOME)
	m.Txn = txn
	m.SetAcks(message.AcksMajority) // only the client's reply has to wait for all owners
	answer, err := cl.Ask(ctx, home, m)
	if err != nil {
		return err
	}

	// A reservation for a spanning allocation is committed with CONFIRM, and a prepared transaction with COMMITPREPARED.
	end := message.New(message.ABORT)
	if answer.OutcomeReply().Committed {
		end = message.New(message.CONFIRM)
		end.Address = answer.Address
		if end.Address == 0 { // the reply has no allocation, so this is a prepared transaction and not a reservation
			end.Op = message.COMMITPREPARED
		}
	}
	end.Txn = txn
	_, err = cl.Ask(ctx, company, end)
	return err
}

// preparedBackoff separates the polls of a prepared transaction that blocks another.
var preparedBackoff = backoff.Exponential{First: time.Millisecond, Max: 25 * time.Millisecond}

// Await waits until a company has no prepared part of a transaction. It returns false if ctx ends first.
func Await(ctx context.Context, cl *rpc.Client, c message.CompanyID, txn message.Txn) bool {
	for delay := preparedBackoff.First; ; delay = preparedBackoff.Next(delay) {
		a, err := cl.Do(ctx, c, message.New(message.LOOK)) // an empty LOOK lists the prepared transactions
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
