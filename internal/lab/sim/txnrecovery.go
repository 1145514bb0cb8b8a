package sim

import (
	"cmp"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// The client coordinates a two-phase commit, and may crash at any step. The leader of each company therefore watches for
// transactions that stay unfinished, and completes or aborts them as the transaction's home company has decided.

const recoverAfter = 180 // how long a transaction may stay unfinished before the leader recovers it

// pendingTxn is an unfinished transaction and the time when the leader first saw it.
type pendingTxn struct {
	at   int64
	busy bool // a recovery is in progress
}

// recoverTxns finishes the transactions that have been pending for too long in a company that o leads, as node/transactions.go does.
func (o *owner) recoverTxns() {
	// Rebuild the map, so that finished transactions drop out of it.
	now, before := o.g.w.now, o.pendingTxns
	o.pendingTxns = map[company.PendingKey]*pendingTxn{}
	for _, p := range o.heap.Pending() {
		s := cmp.Or(before[p.Key()], &pendingTxn{at: now})
		o.pendingTxns[p.Key()] = s
		if now-s.at >= recoverAfter && !s.busy {
			s.busy = true
			o.recoverTxn(&p)
		}
	}
}

// recoverTxn makes one attempt to finish a transaction. The home completes it in the other companies. Any other participant asks
// the home for the outcome, and applies that.
func (o *owner) recoverTxn(p *company.Pending) {
	self := o.n.self
	allowRetry := func() { // this attempt has ended, so another may start
		if s := o.pendingTxns[p.Key()]; s != nil {
			s.busy = false
		}
	}

	if p.State == message.Freeing { // this is the home of a freed allocation whose parts in other companies remain
		others := companiesOf(p.Blocks[1:])
		self.conclude(message.DROP, o.g.id, p.Address, p.Txn, others, backgroundTimeout, func(bool) { allowRetry() })
		return
	}
	if len(p.Others) > 0 { // this is the home of a committed transaction whose other participants may still be prepared
		self.conclude(message.COMMITPREPARED, o.g.id, 0, p.Txn, p.Others, backgroundTimeout, func(bool) {
			o.g.w.count(statTxnCompleted)
			allowRetry()
		})
		return
	}

	// This is a participant. OUTCOME makes the home abort the transaction, unless it has already committed.
	m := message.New(message.OUTCOME)
	m.Txn = p.Txn
	self.do(p.HomeCompany, m, backgroundTimeout, func(a *message.Message, _ bool) {
		if !succeeded(a) {
			allowRetry()
			return
		}

		isAllocation := a.Address != 0 // only the outcome of a spanning allocation has an address
		planted := o.g.w.cfg.planted
		abortsWrongly := planted == abortCommitted || (planted == abortDecided && !isAllocation)
		end := message.New(message.ABORT)
		if a.OutcomeReply().Committed && !abortsWrongly {
			end = message.New(message.CONFIRM) // turns a reservation into a part of the allocation
			end.Address = a.Address
			if !isAllocation {
				end.Op = message.COMMITPREPARED
			}
		}
		end.Txn = p.Txn
		self.do(o.g.id, end, backgroundTimeout, func(*message.Message, bool) {
			o.g.w.count(statTxnRecovered)
			allowRetry()
		})
	})
}

// sendAll sends an operation whose only argument is the transaction ID to each of the companies.
func (s *session) sendAll(op message.Op, txn message.Txn, to []message.CompanyID, timeout int64, end func(ok bool)) {
	done := gather(len(to), end)
	for _, c := range to {
		m := message.New(op)
		m.Txn = txn
		s.do(c, m, timeout, func(a *message.Message, _ bool) { done(succeeded(a)) })
	}
}

// conclude sends op to the other companies of a transaction, and then tells its home to forget it. op is COMMITPREPARED, or DROP
// for the parts of the freed allocation at a.
func (s *session) conclude(
	op message.Op,
	home message.CompanyID,
	a message.Addr,
	txn message.Txn,
	others []message.CompanyID,
	timeout int64,
	end func(ok bool),
) {
	s.sendAll(op, txn, others, timeout, func(ok bool) {
		if !ok {
			end(false)
			return
		}
		m := message.New(message.FINISH)
		m.Txn = txn
		m.Address = a
		s.do(home, m, timeout, func(r *message.Message, _ bool) { end(succeeded(r)) })
	})
}

func companiesOf(blocks []message.Block) (all []message.CompanyID) {
	for _, b := range blocks {
		all = append(all, b.Company)
	}
	return all
}
