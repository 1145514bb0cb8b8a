package sim

import (
	"maps"
	"slices"

	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// bankTxn is a client's optimistic transaction. It follows the steps of Heap.Atomically, and the client may crash between any two.
//
// It reads its accounts, and then commits with checks that they are unchanged. After a conflict it starts again. If several
// companies take part, the one with the lowest ID is the home, whose log records the commit decision. Each step calls the next
// from the callback of its request:
//
//	begin ─▶ read ─▶ commit ─┬─ one company ─────────▶ a single CHANGE or LOOK
//	                         ├─ several, read-only ──▶ validateReads, which may fall back to twoPhaseCommit
//	                         └─ several, changes ────▶ twoPhaseCommit ─▶ decide ─▶ committed, or abort
//
// A conflict leads through refused and retry back to begin. A transaction that has committed, or may have, is added to the bank's
// history (record), which is checked for serializability (SIM15).
type bankTxn struct {
	c                *client
	s                *session    // the client's session when the transaction started
	ops              []accountOp // one for each account that it uses
	singleRead       bool        // it reads one account and commits nothing
	hasCheckOnlyKey  bool        // it changes one key and only checks another
	deadline         int64       // simulated time after which the client stops retrying
	callStamp        int64       // the start of the current attempt, for the history
	mayHaveCommitted bool        // the request that would commit it may have been sent, and its outcome is not known yet
	end              func()      // ends the client's operation
	outcome          outcome     // what the client knows: notApplied, maybeApplied or applied
	allocs           txnAllocs   // what it allocates and frees besides (txnalloc.go)

	txn   message.Txn                  // the ID of the current attempt; set only for two-phase commit
	parts map[message.CompanyID][]byte // the encoded checks and changes, by company
	order []message.CompanyID          // participants; the home is first
}

// accountOp is what a transaction does with one account. An account is either a word of the heap or, if its address is 0, a key.
type accountOp struct {
	x            *account
	reads        bool   // the transaction reads the account, and checks at the commit that it is unchanged
	add          uint64 // wraps around for a withdrawal
	saw, version uint64 // the balance that it read, and a key's version
}

// useBank transfers money, reads one or all accounts, or changes one key depending on another.
func (c *client) useBank() {
	b := c.w.bank
	b.begun++
	t := &bankTxn{c: c}

	from := c.w.rng.IntN(len(b.accounts))
	to := c.w.rng.IntN(len(b.accounts) - 1)
	if to >= from { // skip the source account
		to++
	}
	n := 1 + c.w.rng.Uint64N(50)
	if c.w.oneIn(4) { // reverse the last transfer, so that words return to earlier values (ABA)
		from = b.last.to
		to = b.last.from
		n = b.last.n
	}

	switch c.w.rng.IntN(7) {
	case 0: // read one account
		t.singleRead = true
		t.ops = []accountOp{{x: b.accounts[from], reads: true}}
	case 1:
		t.readAll()
	case 2, 3:
		t.checkOneChangeOther(n)
	default: // transfer n
		b.last.from = from
		b.last.to = to
		b.last.n = n
		t.ops = []accountOp{
			{x: b.accounts[from], reads: true, add: -n},
			{x: b.accounts[to], reads: b.accounts[to].at == 0, add: n}, // a key must be read, but a word can be incremented blindly
		}
		t.chooseAllocs() // it may also allocate or free a block
	}
	t.start(c.timeout())
}

// checkOneChangeOther checks one key and adds to another. All clients use the same two keys, in both directions, so that
// transactions overlap in the way that causes write skew unless checks lock their keys.
func (t *bankTxn) checkOneChangeOther(n uint64) {
	accounts := t.c.w.bank.accounts
	checked, changed := accounts[1], accounts[3] // the keys of two companies
	if t.c.w.oneIn(2) {
		checked, changed = changed, checked
	}
	t.hasCheckOnlyKey = true
	t.ops = []accountOp{{x: checked, reads: true}, {x: changed, reads: true, add: n}}
}

func (t *bankTxn) readAll() {
	for _, x := range t.c.w.bank.accounts {
		t.ops = append(t.ops, accountOp{x: x, reads: true})
	}
}

// start makes the transaction the client's running operation, and begins its first attempt.
func (t *bankTxn) start(timeout int64) {
	t.s = t.c.s
	t.deadline = t.c.w.now + timeout
	end := t.c.begin(func() { // runs instead of t.end if the client crashes
		t.recordUnknown()
		t.finishAllocs()
	})
	t.end = func() {
		t.finishAllocs()
		end()
	}
	t.begin()
}

func (t *bankTxn) timeout() int64 { return max(t.deadline-t.c.w.now, 1) }

// recordUnknown records a transaction whose client never learns the outcome, if it may have committed.
func (t *bankTxn) recordUnknown() {
	if t.mayHaveCommitted {
		t.c.w.bank.unknown++
		t.record(0)
	}
}

// record adds the transaction to the bank's history. A ret of 0 means that the outcome is unknown.
func (t *bankTxn) record(ret int64) {
	r := history.LedgerTxn{Call: t.callStamp, Return: returnStamp(ret)}
	t.outcome = applied
	if ret == 0 {
		t.outcome = maybeApplied
	}
	for _, a := range t.ops {
		i := a.x.number
		r.Read[i] = a.reads
		r.Saw[i] = a.saw
		r.Add[i] = a.add
	}

	w := t.c.w
	w.say(aboutBank, "%s read %v from accounts %v and adds %v; outcome known: %t", t.c.name, r.Saw, r.Read, r.Add, ret != 0)
	w.bank.history = append(w.bank.history, r)
}

// begin starts an attempt.
func (t *bankTxn) begin() {
	t.callStamp = t.c.w.stamp()
	t.mayHaveCommitted = false
	t.read(0)
}

// retry restarts the transaction after a conflict, in which nothing was applied.
func (t *bankTxn) retry() {
	t.c.w.count(statTxnConflict)
	t.abortReservation() // of the block that it was going to allocate, if any
	if t.c.w.now >= t.deadline {
		t.end()
		return
	}
	s := t.s
	t.c.w.after(1+t.c.w.rng.Int64N(30), func() {
		if !s.closed {
			t.begin()
		}
	})
}

// read reads the accounts from ops[i] on, and then commits.
func (t *bankTxn) read(i int) {
	for i < len(t.ops) && !t.ops[i].reads {
		i++
	}
	if i == len(t.ops) {
		t.reserveAndCommit() // reserves the block to allocate, if any, and calls commit
		return
	}

	a := &t.ops[i]
	t.s.do(a.x.company, a.x.read(), t.timeout(), func(r *message.Message, _ bool) {
		switch {
		case r == nil:
			t.end()
		case r.Status != message.Done:
			t.c.w.fail("SIM9", aboutBank, "%s read an account in company %s and got %s: %s", t.c.name, a.x.company, r.Status, r.Text)
		default:
			a.saw = decodeWord(r.Data[:8])
			a.version = r.GetReply().Version
			if t.singleRead {
				t.record(t.c.w.stamp())
				t.end()
				return
			}
			t.read(i + 1)
		}
	})
}

// groupByCompany groups the checks and changes by company, and reports whether there are any changes.
func (t *bankTxn) groupByCompany() (changes bool) {
	t.parts = map[message.CompanyID][]byte{}
	add := func(id message.CompanyID, x message.Item) { t.parts[id] = message.AppendItem(t.parts[id], &x) }
	for _, a := range t.ops {
		if a.reads {
			add(a.x.company, a.x.check(a.saw, a.version))
		}
		if a.add != 0 {
			add(a.x.company, a.x.set(a.saw, a.add))
			changes = true
		}
	}
	if h := t.allocs.allocated; h != nil { // TakeBlock turns the reserved block into an allocation
		take := message.Item{Kind: message.TakeBlock, Of: t.allocs.reservation, Address: h.at, Size: h.size}
		add(h.blocks[0].Company, take)
		changes = true
	}
	if h := t.allocs.freed; h != nil {
		add(h.blocks[0].Company, message.Item{Kind: message.FreeBlock, Address: h.at, Size: h.size})
		changes = true
	}
	t.order = slices.Sorted(maps.Keys(t.parts))
	return changes
}

// commit chooses the protocol. A transaction in one company needs a single request. One in several companies needs two-phase
// commit if it changes anything, and otherwise only validates its reads.
func (t *bankTxn) commit() {
	changes := t.groupByCompany()
	if len(t.order) > 1 && !changes {
		t.validateReads(0, make([]uint64, len(t.order)))
		return
	}
	if len(t.order) > 1 {
		t.twoPhaseCommit()
		return
	}

	m := message.New(message.CHANGE)
	if !changes {
		m.Op = message.LOOK // validates the checks without a log entry
	}
	m.Data = t.parts[t.order[0]]
	t.mayHaveCommitted = changes
	t.s.do(t.order[0], m, t.timeout(), func(a *message.Message, sent bool) {
		switch {
		case a == nil:
			t.mayHaveCommitted = t.mayHaveCommitted && sent // a request that was never sent cannot commit
			if t.mayHaveCommitted {
				t.c.w.unknown++
			}
			t.recordUnknown()
			t.end()
		case a.Status == message.Done:
			t.record(t.c.w.stamp())
			t.c.w.count(statTxnSingle)
			t.end()
		default:
			t.refused(t.order[0], a)
		}
	})
}

const maxValidationRounds = 3

// validateReads commits a read-only transaction. In each round, every company validates the reads and returns a log index, which
// advances whenever the data that was read changes. Two rounds with the same indexes prove that the reads held at one instant.
// before has the indexes of the previous round. Under constant contention, the transaction falls back to two-phase commit.
func (t *bankTxn) validateReads(try int, before []uint64) {
	if try == maxValidationRounds {
		t.twoPhaseCommit()
		return
	}
	t.askAll(t.order, message.New(message.LOOK), func(now []uint64, refused *message.Message, all bool) {
		stable := try > 0 && slices.Equal(before, now)
		switch {
		case refused != nil:
			t.refused(refused.Company, refused)
		case !all: // a company has not answered
			t.end()
		case stable || t.c.w.cfg.planted == validatesOnce:
			t.record(t.c.w.stamp())
			t.c.w.count(statTxnReadOnly)
			t.end()
		default:
			t.validateReads(try+1, now)
		}
	})
}

// askAll sends each company a copy of m with its part. end gets the log indexes of the replies, the last refusal, and whether all
// requests succeeded.
func (t *bankTxn) askAll(
	to []message.CompanyID,
	m *message.Message,
	end func(indexes []uint64, refused *message.Message, all bool),
) {
	indexes := make([]uint64, len(to))
	var refused *message.Message
	done := gather(len(to), func(all bool) { end(indexes, refused, all) })
	for i, id := range to {
		q := *m
		q.Data = t.parts[id]
		t.s.do(id, &q, t.timeout(), func(a *message.Message, _ bool) {
			ok := succeeded(a)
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
func (t *bankTxn) twoPhaseCommit() {
	seq, _ := t.s.begin() // the transaction's ID is a sequence number, which stays open until t.s.finished
	t.txn = message.Txn{Client: t.s.id, Seq: seq}
	t.c.w.bank.txns[t.txn] = true

	m := message.New(message.PREPARE)
	m.Txn = t.txn
	m.Value = uint64(t.order[0]) // the home
	t.askAll(t.order[1:], m, func(_ []uint64, refused *message.Message, all bool) {
		switch {
		case all:
			t.decide()
		case refused == nil: // a participant has not answered
			t.abort(func(bool) { t.end() })
		default:
			t.abort(func(bool) { t.refused(refused.Company, refused) })
		}
	})
}

// refused retries after a conflict or abort. Any other refusal violates SIM9.
func (t *bankTxn) refused(id message.CompanyID, a *message.Message) {
	if a.Status != message.Conflict && a.Status != message.Aborted { // an owner may have aborted a slow transaction
		t.c.w.fail("SIM9", aboutBank, "the transaction of %s in company %s failed with %s: %s", t.c.name, id, a.Status, a.Text)
	}
	t.retry()
}

// decide sends the home its part. Applying that entry is the commit point.
func (t *bankTxn) decide() {
	m := message.New(message.CHANGE)
	m.Txn = t.txn
	m.Data = t.parts[t.order[0]]
	// Index is a log index of the home from when the transaction began, by which the home detects a restore since then. The
	// simulation never restores a snapshot of the heap, so the first index will do.
	m.Index = 1
	if t.c.w.cfg.planted == checksLeftOut {
		m.Data = withoutChecks(m.Data)
	}
	for _, id := range t.order[1:] { // Blocks lists the other participants
		m.Blocks = append(m.Blocks, message.Block{Company: id})
	}

	t.mayHaveCommitted = true
	t.s.do(t.order[0], m, t.timeout(), func(a *message.Message, sent bool) {
		if succeeded(a) {
			t.committed()
			return
		}
		// The home has refused or has not answered. Abort, which also reveals whether the transaction has committed after all.
		t.abort(func(committed bool) {
			switch {
			case committed:
				t.committed()
			case a == nil && sent:
				t.c.w.unknown++
				t.recordUnknown()
				t.end()
			case a == nil:
				t.end()
			default:
				t.mayHaveCommitted = false
				t.refused(t.order[0], a)
			}
		})
	})
}

// withoutChecks removes the checks from encoded items, for a planted bug. If there are only checks, it leaves them, so that the
// request is not empty.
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
func (t *bankTxn) committed() {
	t.record(t.c.w.stamp())
	t.mayHaveCommitted = false
	t.c.w.count(statTxnMulti)
	if t.hasCheckOnlyKey {
		t.c.w.count(statTxnCheckOnly)
	}

	s, seq := t.s, t.txn.Seq
	home, others := t.order[0], t.order[1:]
	// conclude commits the others and then lets the home forget the transaction. Its address argument is only for frees.
	s.conclude(message.COMMITPREPARED, home, 0, t.txn, others, backgroundTimeout, func(bool) { s.finished(seq) })
	t.end()
}

// abortTimeout is the simulated time that a client waits for the home's reply to an abort, even after the transaction's deadline.
const abortTimeout = 400

// abort aborts the transaction, first at its home. It may turn out to have committed.
func (t *bankTxn) abort(end func(committed bool)) {
	m := message.New(message.OUTCOME) // aborts the transaction at the home, unless it has committed
	m.Txn = t.txn
	t.s.do(t.order[0], m, abortTimeout, func(a *message.Message, _ bool) {
		if !succeeded(a) { // the owners will resolve it later
			end(false)
			return
		}
		if a.OutcomeReply().Committed {
			end(true)
			return
		}
		t.s.sendAll(message.ABORT, t.txn, t.order[1:], max(t.timeout(), 100), func(bool) {
			t.s.finished(t.txn.Seq)
			end(false)
		})
	})
}
