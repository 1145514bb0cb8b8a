package sim

import (
	"slices"

	"dmalloc/internal/lab/history/ledger"
	"dmalloc/message"
)

// deal is a client's transaction, step by step as Heap.Atomically takes them. The client may die between any two.
type deal struct {
	c     *client
	s     *session
	acts  []act
	alone bool // it reads one account, and commits nothing
	skews bool // it only checks one key while it changes another
	until int64
	call  int64 // moment
	asked bool  // its home may have committed
	end   func()
	fate  fate
	lot   lot

	txn   message.Txn
	parts map[message.CompanyID][]byte // items
	order []message.CompanyID          // the home comes first
}

// act is what a transaction does with one account.
type act struct {
	x            *account
	reads        bool
	add          uint64
	saw, version uint64
}

// useBank moves money, reads one account or all of them, or changes one key depending on another.
func (c *client) useBank() {
	b := c.w.bank
	b.begun++
	d := &deal{c: c}
	from, to := c.w.dice.IntN(len(b.accounts)), c.w.dice.IntN(len(b.accounts)-1)
	if to >= from {
		to++
	}
	n := 1 + c.w.dice.Uint64N(50)
	if c.w.odds(4) { // the last transfer is taken back, so that words have again what they had
		from, to, n = b.last.to, b.last.from, b.last.n
	}
	switch c.w.dice.IntN(7) {
	case 0:
		d.alone = true
		d.acts = []act{{x: b.accounts[from], reads: true}}
	case 1:
		d.readAll()
	case 2, 3:
		d.checkOneChangeOther(n)
	default:
		b.last.from, b.last.to, b.last.n = from, to, n
		d.acts = []act{{x: b.accounts[from], reads: true, add: -n}, {x: b.accounts[to], reads: b.accounts[to].at == 0, add: n}}
		d.chooseLot()
	}
	d.start(c.patience())
}

// checkOneChangeOther checks one key and adds to another. All clients use the same two keys, in both directions, so that
// transactions overlap in the way that causes write skew unless checks lock their keys.
func (d *deal) checkOneChangeOther(n uint64) {
	accounts := d.c.w.bank.accounts
	checked, changed := accounts[1], accounts[3] // the keys of two companies
	if d.c.w.odds(2) {
		checked, changed = changed, checked
	}
	d.skews = true
	d.acts = []act{{x: checked, reads: true}, {x: changed, reads: true, add: n}}
}

func (d *deal) readAll() {
	for _, x := range d.c.w.bank.accounts {
		d.acts = append(d.acts, act{x: x, reads: true})
	}
}

func (d *deal) start(patience int64) {
	d.s, d.until = d.c.s, d.c.w.now+patience
	end := d.c.begin(func() {
		d.lost()
		d.settleLot()
	})
	d.end = func() {
		d.settleLot()
		end()
	}
	d.begin()
}

func (d *deal) patience() int64 { return max(d.until-d.c.w.now, 1) }

// lost is the end of a transaction whose client does not hear of it.
func (d *deal) lost() {
	if d.asked {
		d.c.w.bank.unknown++
		d.keep(0)
	}
}

// keep notes it for the judge.
func (d *deal) keep(ret int64) {
	r := ledger.Txn{Call: d.call, Return: returned(ret)}
	if d.fate = done; ret == 0 {
		d.fate = perhaps
	}
	for _, a := range d.acts {
		i := a.x.number
		r.Read[i], r.Saw[i], r.Add[i] = a.reads, a.saw, a.add
	}
	w := d.c.w
	if w.cfg.Tell {
		w.say(aboutBank, "%s read %v from accounts %v and adds %v; outcome known: %t", d.c.name, r.Saw, r.Read, r.Add, ret != 0)
	}
	w.bank.deals = append(w.bank.deals, r)
}

func (d *deal) begin() {
	d.call, d.asked = d.c.w.moment(), false
	d.read(0)
}

// again begins anew: nothing was done, for others were in the way.
func (d *deal) again() {
	d.c.w.did(conflicted)
	d.giveBack()
	if d.c.w.now >= d.until {
		d.end()
		return
	}
	s := d.s
	d.c.w.in(1+d.c.w.dice.Int64N(30), func() {
		if !s.closed {
			d.begin()
		}
	})
}

// read reads the accounts from one on, and then commits.
func (d *deal) read(i int) {
	for i < len(d.acts) && !d.acts[i].reads {
		i++
	}
	if i == len(d.acts) {
		d.reserve()
		return
	}
	a := &d.acts[i]
	d.s.do(a.x.company, a.x.read(), d.patience(), func(r *message.Message, _ bool) {
		switch {
		case r == nil:
			d.end()
		case r.Status != message.Done:
			d.c.w.fail("SIM9", aboutBank, "%s read an account in company %s and got %s: %s", d.c.name, a.x.company, r.Status, r.Text)
		default:
			d.saw(i, r)
		}
	})
}

func (d *deal) saw(i int, r *message.Message) {
	d.acts[i].saw, d.acts[i].version = number(r.Data[:8]), r.Length
	if d.alone {
		d.keep(d.c.w.moment())
		d.end()
		return
	}
	d.read(i + 1)
}

// tell has companies do an operation that says nothing but the transaction.
func (d *deal) tell(op message.Op, txn message.Txn, to []message.CompanyID, end func(ok bool)) {
	d.s.tellAll(op, txn, to, max(d.patience(), 100), end)
}

// divide makes the list of checks and changes of each company.
func (d *deal) divide() (changes bool) {
	d.parts, d.order = map[message.CompanyID][]byte{}, nil
	for _, a := range d.acts {
		id := a.x.company
		if d.parts[id] == nil {
			d.order = append(d.order, id)
		}
		if a.reads {
			x := a.x.check(a.saw, a.version)
			d.parts[id] = message.AppendItem(d.parts[id], &x)
		}
		if a.add != 0 {
			x := a.x.set(a.saw, a.add)
			d.parts[id] = message.AppendItem(d.parts[id], &x)
			changes = true
		}
	}
	items, companies := d.lot.items()
	for i, id := range companies {
		if d.parts[id] == nil {
			d.order = append(d.order, id)
		}
		d.parts[id] = message.AppendItem(d.parts[id], &items[i])
	}
	slices.Sort(d.order)
	return changes || len(items) > 0
}

func (d *deal) commit() {
	changes := d.divide()
	if len(d.order) > 1 && !changes {
		d.still(0, make([]uint64, len(d.order)))
		return
	}
	if len(d.order) > 1 {
		d.several()
		return
	}
	m := message.New(message.CHANGE)
	if !changes {
		m.Op = message.LOOK
	}
	m.Data = d.parts[d.order[0]]
	d.asked = changes
	d.s.do(d.order[0], m, d.patience(), func(a *message.Message, sent bool) {
		switch {
		case a == nil:
			if d.asked = d.asked && sent; d.asked {
				d.c.w.unknown++
			}
			d.lost()
			d.end()
		case a.Status == message.Done:
			d.keep(d.c.w.moment())
			d.c.w.did(dealtAlone)
			d.end()
		default:
			d.refused(d.order[0], a)
		}
	})
}

const stillTries = 3

// still looks at all companies, and again, until nothing has changed in between: then what was read was true at one instant. Where
// others change it all the time, it is pledged like any transaction.
func (d *deal) still(try int, before []uint64) {
	if try == stillTries {
		d.several()
		return
	}
	now, left := make([]uint64, len(d.order)), len(d.order)
	silent, refused := false, (*message.Message)(nil)
	for i, id := range d.order {
		m := message.New(message.LOOK)
		m.Data = d.parts[id]
		d.s.do(id, m, d.patience(), func(a *message.Message, _ bool) {
			switch {
			case a == nil:
				silent = true
			case a.Status != message.Done:
				refused = a
			default:
				now[i] = a.Index
			}
			if left--; left > 0 {
				return
			}
			switch {
			case refused != nil:
				d.refused(refused.Company, refused)
			case silent:
				d.end()
			case try > 0 && slices.Equal(before, now) || d.c.w.cfg.planted == looksOnce:
				d.keep(d.c.w.moment())
				d.c.w.did(dealtStill)
				d.end()
			default:
				d.still(try+1, now)
			}
		})
	}
}

// several has several companies do their parts at one instant.
func (d *deal) several() {
	seq, _ := d.s.begin()
	d.txn = message.Txn{Client: d.s.id, Seq: seq}
	d.c.w.bank.txns[d.txn] = true
	d.pledge()
}

// refused begins anew after a conflict, and finds fault with any other refusal.
func (d *deal) refused(id message.CompanyID, a *message.Message) {
	if a.Status != message.Conflict && a.Status != message.Aborted { // an owner may have ended what took so long
		d.c.w.fail("SIM9", aboutBank, "the transaction of %s in company %s failed with %s: %s", d.c.name, id, a.Status, a.Text)
	}
	d.again()
}

// pledge has all but the home check and keep their parts.
func (d *deal) pledge() {
	others := d.order[1:]
	left := len(others)
	var refused *message.Message
	silent := false
	for _, id := range others {
		m := message.New(message.PLEDGE)
		m.Txn, m.Value, m.Data = d.txn, uint64(d.order[0]), d.parts[id]
		d.s.do(id, m, d.patience(), func(a *message.Message, _ bool) {
			if a == nil {
				silent = true
			} else if a.Status != message.Done {
				refused = a
			}
			if left--; left > 0 {
				return
			}
			if refused == nil && !silent {
				d.decide()
				return
			}
			d.abort(func(bool) {
				if refused == nil {
					d.end()
					return
				}
				d.refused(refused.Company, refused)
			})
		})
	}
}

// decide is the moment at which it happens, or does not.
func (d *deal) decide() {
	m := message.New(message.CHANGE)
	m.Txn, m.Data, m.Index = d.txn, d.parts[d.order[0]], 1
	if d.c.w.cfg.planted == checksLeftOut {
		m.Data = unchecked(m.Data)
	}
	for _, id := range d.order[1:] {
		m.Blocks = append(m.Blocks, message.Block{Company: id})
	}
	d.asked = true
	d.s.do(d.order[0], m, d.patience(), func(a *message.Message, sent bool) {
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
				d.lost()
				d.end()
			case a == nil:
				d.end()
			default:
				d.asked = false
				d.refused(d.order[0], a)
			}
		})
	})
}

// unchecked is what a client sends that leaves the checks out.
func unchecked(data []byte) (rest []byte) {
	items, _ := message.ParseItems(data) // they were just encoded
	for i := range items {
		if items[i].Changes() {
			rest = message.AppendItem(rest, &items[i])
		}
	}
	if len(rest) == 0 {
		return data
	}
	return rest
}

// committed ends it for its client, which has the others do what they have pledged while it goes on. If that fails, the owners do it.
func (d *deal) committed() {
	d.keep(d.c.w.moment())
	d.asked = false
	d.c.w.did(dealtWide)
	if d.skews {
		d.c.w.did(checkedOnly)
	}
	s, seq := d.s, d.txn.Seq
	s.conclude(d.order[0], d.txn, d.order[1:], attemptLong, func(bool) { s.finished(seq) })
	d.end()
}

// abort gives it up, first at its home. It may turn out to have committed.
func (d *deal) abort(end func(committed bool)) {
	m := message.New(message.OUTCOME)
	m.Txn = d.txn
	d.s.do(d.order[0], m, 400, func(a *message.Message, _ bool) {
		if a == nil || a.Status != message.Done || a.Value == 1 {
			end(a != nil && a.Status == message.Done)
			return
		}
		d.tell(message.ABORT, d.txn, d.order[1:], func(bool) {
			d.s.finished(d.txn.Seq)
			end(false)
		})
	})
}
