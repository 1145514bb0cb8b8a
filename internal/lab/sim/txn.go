package sim

import (
	"maps"
	"slices"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// bankTxn is a client's optimistic transaction. It follows the steps of Heap.Atomically, and the client may crash between any two.
type bankTxn struct {
	c                *client
	s                *session
	ops              []accountOp
	singleRead       bool  // it reads one account and commits nothing
	hasCheckOnlyKey  bool  // it changes one key and only checks another
	deadline         int64 // simulated time after which the client stops retrying
	callStamp        int64 // the start of the current attempt, for the history
	mayHaveCommitted bool  // the deciding request was sent to the home
	end              func()
	outcome          outcome
	allocs           txnAllocs

	txn   message.Txn
	parts map[message.CompanyID][]byte // encoded items, by company
	order []message.CompanyID          // participants; the home is first
}

// accountOp is what a transaction does with one account.
type accountOp struct {
	x            *account
	reads        bool
	add          uint64
	saw, version uint64
}

// useBank transfers money, reads one or all accounts, or changes one key depending on another.
func (c *client) useBank() {
	b := c.w.bank
	b.begun++
	d := &bankTxn{c: c}
	from, to := c.w.rng.IntN(len(b.accounts)), c.w.rng.IntN(len(b.accounts)-1)
	if to >= from {
		to++
	}
	n := 1 + c.w.rng.Uint64N(50)
	if c.w.oneIn(4) { // reverse the last transfer, so that words return to earlier values (ABA)
		from, to, n = b.last.to, b.last.from, b.last.n
	}
	switch c.w.rng.IntN(7) {
	case 0:
		d.singleRead = true
		d.ops = []accountOp{{x: b.accounts[from], reads: true}}
	case 1:
		d.readAll()
	case 2, 3:
		d.checkOneChangeOther(n)
	default:
		b.last.from, b.last.to, b.last.n = from, to, n
		d.ops = []accountOp{{x: b.accounts[from], reads: true, add: -n}, {x: b.accounts[to], reads: b.accounts[to].at == 0, add: n}}
		d.chooseAllocs()
	}
	d.start(c.timeout())
}

// checkOneChangeOther checks one key and adds to another. All clients use the same two keys, in both directions, so that
// transactions overlap in the way that causes write skew unless checks lock their keys.
func (d *bankTxn) checkOneChangeOther(n uint64) {
	accounts := d.c.w.bank.accounts
	checked, changed := accounts[1], accounts[3] // the keys of two companies
	if d.c.w.oneIn(2) {
		checked, changed = changed, checked
	}
	d.hasCheckOnlyKey = true
	d.ops = []accountOp{{x: checked, reads: true}, {x: changed, reads: true, add: n}}
}

func (d *bankTxn) readAll() {
	for _, x := range d.c.w.bank.accounts {
		d.ops = append(d.ops, accountOp{x: x, reads: true})
	}
}

func (d *bankTxn) start(timeout int64) {
	d.s, d.deadline = d.c.s, d.c.w.now+timeout
	end := d.c.begin(func() {
		d.recordUnknown()
		d.finishAllocs()
	})
	d.end = func() {
		d.finishAllocs()
		end()
	}
	d.begin()
}

func (d *bankTxn) timeout() int64 { return max(d.deadline-d.c.w.now, 1) }

// recordUnknown records a transaction whose client never learns the outcome, if it may have committed.
func (d *bankTxn) recordUnknown() {
	if d.mayHaveCommitted {
		d.c.w.bank.unknown++
		d.record(0)
	}
}

// record adds the transaction to the bank's history. A ret of 0 means that the outcome is unknown.
func (d *bankTxn) record(ret int64) {
	r := history.LedgerTxn{Call: d.callStamp, Return: returnStamp(ret)}
	if d.outcome = applied; ret == 0 {
		d.outcome = maybeApplied
	}
	for _, a := range d.ops {
		i := a.x.number
		r.Read[i], r.Saw[i], r.Add[i] = a.reads, a.saw, a.add
	}
	w := d.c.w
	w.say(aboutBank, "%s read %v from accounts %v and adds %v; outcome known: %t", d.c.name, r.Saw, r.Read, r.Add, ret != 0)
	w.bank.history = append(w.bank.history, r)
}

func (d *bankTxn) begin() {
	d.callStamp, d.mayHaveCommitted = d.c.w.stamp(), false
	d.read(0)
}

// retry restarts the transaction after a conflict, in which nothing was applied.
func (d *bankTxn) retry() {
	d.c.w.count(statTxnConflict)
	d.abortReservation()
	if d.c.w.now >= d.deadline {
		d.end()
		return
	}
	s := d.s
	d.c.w.after(1+d.c.w.rng.Int64N(30), func() {
		if !s.closed {
			d.begin()
		}
	})
}

// read reads the accounts from ops[i] on, and then commits.
func (d *bankTxn) read(i int) {
	for i < len(d.ops) && !d.ops[i].reads {
		i++
	}
	if i == len(d.ops) {
		d.reserveAndCommit()
		return
	}
	a := &d.ops[i]
	d.s.do(a.x.company, a.x.read(), d.timeout(), func(r *message.Message, _ bool) {
		switch {
		case r == nil:
			d.end()
		case r.Status != message.Done:
			d.c.w.fail("SIM9", aboutBank, "%s read an account in company %s and got %s: %s", d.c.name, a.x.company, r.Status, r.Text)
		default:
			a.saw, a.version = decodeWord(r.Data[:8]), r.GetReply().Version
			if d.singleRead {
				d.record(d.c.w.stamp())
				d.end()
				return
			}
			d.read(i + 1)
		}
	})
}

// groupByCompany groups the checks and changes by company, and reports whether there are any changes.
func (d *bankTxn) groupByCompany() (changes bool) {
	d.parts = map[message.CompanyID][]byte{}
	add := func(id message.CompanyID, x message.Item) { d.parts[id] = message.AppendItem(d.parts[id], &x) }
	for _, a := range d.ops {
		if a.reads {
			add(a.x.company, a.x.check(a.saw, a.version))
		}
		if a.add != 0 {
			add(a.x.company, a.x.set(a.saw, a.add))
			changes = true
		}
	}
	if h := d.allocs.allocated; h != nil {
		add(h.blocks[0].Company, message.Item{Kind: message.TakeBlock, Of: d.allocs.reservation, Address: h.at, Size: h.size})
		changes = true
	}
	if h := d.allocs.freed; h != nil {
		add(h.blocks[0].Company, message.Item{Kind: message.FreeBlock, Address: h.at, Size: h.size})
		changes = true
	}
	d.order = slices.Sorted(maps.Keys(d.parts))
	return changes
}

func (d *bankTxn) commit() {
	changes := d.groupByCompany()
	if len(d.order) > 1 && !changes {
		d.validateReads(0, make([]uint64, len(d.order)))
		return
	}
	if len(d.order) > 1 {
		d.twoPhaseCommit()
		return
	}
	m := message.New(message.CHANGE)
	if !changes {
		m.Op = message.LOOK
	}
	m.Data = d.parts[d.order[0]]
	d.mayHaveCommitted = changes
	d.s.do(d.order[0], m, d.timeout(), func(a *message.Message, sent bool) {
		switch {
		case a == nil:
			if d.mayHaveCommitted = d.mayHaveCommitted && sent; d.mayHaveCommitted {
				d.c.w.unknown++
			}
			d.recordUnknown()
			d.end()
		case a.Status == message.Done:
			d.record(d.c.w.stamp())
			d.c.w.count(statTxnSingle)
			d.end()
		default:
			d.refused(d.order[0], a)
		}
	})
}

const maxValidationRounds = 3

// validateReads commits a read-only transaction. It validates at all companies repeatedly until two rounds return the same indexes,
// which proves that the reads held at one instant. Under constant contention it falls back to two-phase commit.
func (d *bankTxn) validateReads(try int, before []uint64) {
	if try == maxValidationRounds {
		d.twoPhaseCommit()
		return
	}
	d.askAll(d.order, message.New(message.LOOK), func(now []uint64, refused *message.Message, all bool) {
		switch {
		case refused != nil:
			d.refused(refused.Company, refused)
		case !all:
			d.end()
		case try > 0 && slices.Equal(before, now) || d.c.w.cfg.planted == validatesOnce:
			d.record(d.c.w.stamp())
			d.c.w.count(statTxnReadOnly)
			d.end()
		default:
			d.validateReads(try+1, now)
		}
	})
}

// askAll sends each company a copy of m with its part. end gets the log indexes of the replies, the last refusal, and whether all
// requests succeeded.
func (d *bankTxn) askAll(to []message.CompanyID, m *message.Message, end func(indexes []uint64, refused *message.Message, all bool)) {
	indexes := make([]uint64, len(to))
	var refused *message.Message
	done := gather(len(to), func(all bool) { end(indexes, refused, all) })
	for i, id := range to {
		q := *m
		q.Data = d.parts[id]
		d.s.do(id, &q, d.timeout(), func(a *message.Message, _ bool) {
			ok := a != nil && a.Status == message.Done
			if ok {
				indexes[i] = a.Index
			} else if a != nil {
				refused = a
			}
			done(ok)
		})
	}
}

// twoPhaseCommit commits atomically across several companies. It first asks every participant except the home to validate and
// hold its part.
func (d *bankTxn) twoPhaseCommit() {
	seq, _ := d.s.begin()
	d.txn = message.Txn{Client: d.s.id, Seq: seq}
	d.c.w.bank.txns[d.txn] = true
	m := message.New(message.PREPARE)
	m.Txn, m.Value = d.txn, uint64(d.order[0])
	d.askAll(d.order[1:], m, func(_ []uint64, refused *message.Message, all bool) {
		switch {
		case all:
			d.decide()
		case refused == nil:
			d.abort(func(bool) { d.end() })
		default:
			d.abort(func(bool) { d.refused(refused.Company, refused) })
		}
	})
}

// refused retries after a conflict or abort. Any other refusal violates SIM9.
func (d *bankTxn) refused(id message.CompanyID, a *message.Message) {
	if a.Status != message.Conflict && a.Status != message.Aborted { // an owner may have aborted a slow transaction
		d.c.w.fail("SIM9", aboutBank, "the transaction of %s in company %s failed with %s: %s", d.c.name, id, a.Status, a.Text)
	}
	d.retry()
}

// decide sends the home its part. Applying that entry is the commit point.
func (d *bankTxn) decide() {
	m := message.New(message.CHANGE)
	// Index tells the home in which generation the transaction began. 1 is the first log index of the home's generation.
	m.Txn, m.Data, m.Index = d.txn, d.parts[d.order[0]], 1
	if d.c.w.cfg.planted == checksLeftOut {
		m.Data = withoutChecks(m.Data)
	}
	for _, id := range d.order[1:] {
		m.Blocks = append(m.Blocks, message.Block{Company: id})
	}
	d.mayHaveCommitted = true
	d.s.do(d.order[0], m, d.timeout(), func(a *message.Message, sent bool) {
		if a != nil && a.Status == message.Done {
			d.committed()
			return
		}
		d.abort(func(committed bool) {
			switch {
			case committed:
				d.committed()
			case a == nil && sent:
				d.c.w.unknown++
				d.recordUnknown()
				d.end()
			case a == nil:
				d.end()
			default:
				d.mayHaveCommitted = false
				d.refused(d.order[0], a)
			}
		})
	})
}

// withoutChecks removes the checks from encoded items, for a planted bug.
func withoutChecks(data []byte) []byte {
	items, _ := message.ParseItems(data) // they were just encoded
	items = slices.DeleteFunc(items, func(x message.Item) bool { return !x.Changes() })
	if len(items) == 0 {
		return data
	}
	return withItems(message.CHANGE, items...).Data
}

// committed completes the transaction for the client, and commits the prepared parts in the background. If that fails, the owners
// commit them.
func (d *bankTxn) committed() {
	d.record(d.c.w.stamp())
	d.mayHaveCommitted = false
	d.c.w.count(statTxnMulti)
	if d.hasCheckOnlyKey {
		d.c.w.count(statTxnCheckOnly)
	}
	s, seq := d.s, d.txn.Seq
	s.conclude(message.COMMITPREPARED, d.order[0], 0, d.txn, d.order[1:], backgroundTimeout, func(bool) { s.finished(seq) })
	d.end()
}

// abortTimeout is the simulated time that a client waits for the home's reply to an abort, even after the transaction's deadline.
const abortTimeout = 400

// abort aborts the transaction, first at its home. It may turn out to have committed.
func (d *bankTxn) abort(end func(committed bool)) {
	m := message.New(message.OUTCOME)
	m.Txn = d.txn
	d.s.do(d.order[0], m, abortTimeout, func(a *message.Message, _ bool) {
		if a == nil || a.Status != message.Done || a.OutcomeReply().Committed {
			end(a != nil && a.Status == message.Done)
			return
		}
		d.s.sendAll(message.ABORT, d.txn, d.order[1:], max(d.timeout(), 100), func(bool) {
			d.s.finished(d.txn.Seq)
			end(false)
		})
	})
}
