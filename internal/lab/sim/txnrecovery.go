package sim

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

const recoverAfter = 180 // how long a transaction may stay unfinished before the leader recovers it

// pendingTxn is an unfinished transaction and the time when the leader first saw it.
type pendingTxn struct {
	key  company.PendingKey
	at   int64
	busy bool
}

// recoverTxns finishes the transactions that have been pending for too long in a company that o leads, as node/reconcile.go does.
func (o *owner) recoverTxns() {
	w := o.g.w
	all := o.heap.Pending()
	var next []pendingTxn
	for i := range all {
		s := pendingTxn{key: all[i].Key(), at: w.now}
		for _, had := range o.pendingTxns {
			if had.key == s.key {
				s = had
			}
		}
		if w.now-s.at >= recoverAfter && !s.busy {
			s.busy = true
			o.recoverTxn(&all[i])
		}
		next = append(next, s)
	}
	o.pendingTxns = next
}

// allowRetry records that an attempt to recover a transaction has ended, so that another may start.
func (o *owner) allowRetry(key company.PendingKey) {
	for i := range o.pendingTxns {
		if o.pendingTxns[i].key == key {
			o.pendingTxns[i].busy = false
		}
	}
}

func (o *owner) recoverTxn(p *company.Pending) {
	key, self := p.Key(), o.n.self
	if p.State == message.Freeing {
		self.release(o.g.id, p.Address, p.Txn, p.Blocks[1:], backgroundTimeout, func(bool) { o.allowRetry(key) })
		return
	}
	if len(p.Others) > 0 {
		self.completeCommit(o.g.id, p.Txn, p.Others, backgroundTimeout, func(bool) {
			o.g.w.count(statTxnCompleted)
			o.allowRetry(key)
		})
		return
	}
	m := message.New(message.OUTCOME)
	m.Txn = p.Txn
	self.do(p.HomeCompany, m, backgroundTimeout, func(a *message.Message, _ bool) {
		if a == nil || a.Status != message.Done {
			o.allowRetry(key)
			return
		}
		end := message.New(message.ABORT)
		if planted := o.g.w.cfg.planted; a.OutcomeReply().Committed && planted != abortCommitted && (planted != abortDecided || a.Address != 0) {
			end = message.New(message.CONFIRM)
			if end.Address = a.Address; end.Address == 0 { // not an allocation
				end.Op = message.COMMITPREPARED
			}
		}
		end.Txn = p.Txn
		self.do(o.g.id, end, backgroundTimeout, func(*message.Message, bool) {
			o.g.w.count(statTxnRecovered)
			o.allowRetry(key)
		})
	})
}

// completeCommit commits the prepared parts of a committed transaction, and then tells its home to forget it.
func (s *session) completeCommit(home message.CompanyID, txn message.Txn, others []message.CompanyID, timeout int64, end func(ok bool)) {
	s.sendAll(message.COMMITPREPARED, txn, others, timeout, func(ok bool) {
		if !ok {
			end(false)
			return
		}
		s.sendAll(message.FINISH, txn, []message.CompanyID{home}, timeout, end)
	})
}

// sendAll sends an operation whose only argument is the transaction ID to each of the companies.
func (s *session) sendAll(op message.Op, txn message.Txn, to []message.CompanyID, timeout int64, end func(ok bool)) {
	done := gather(len(to), end)
	for _, c := range to {
		m := message.New(op)
		m.Txn = txn
		s.do(c, m, timeout, func(a *message.Message, _ bool) { done(a != nil && a.Status == message.Done) })
	}
}

// release frees the parts of a freed allocation, and then its address range at the home.
func (s *session) release(home message.CompanyID, a message.Addr, txn message.Txn, parts []message.Block, timeout int64, end func(ok bool)) {
	s.sendAll(message.DROP, txn, companiesOf(parts), timeout, func(ok bool) {
		if !ok {
			end(false)
			return
		}
		m := message.New(message.FINISH)
		m.Txn, m.Address = txn, a
		s.do(home, m, timeout, func(r *message.Message, _ bool) { end(r != nil && r.Status == message.Done) })
	})
}

func companiesOf(blocks []message.Block) (all []message.CompanyID) {
	for _, b := range blocks {
		all = append(all, b.Company)
	}
	return all
}
