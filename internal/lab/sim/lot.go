package sim

import (
	"slices"

	"dmalloc/message"
)

// lot is what a transaction allocates and frees beside moving money: Tx.Malloc and Tx.Free.
type lot struct {
	size  uint64      // to allocate; 0: nothing
	taken *holding    // what was reserved for that
	of    message.Txn // the reservation
	given *holding    // to free
}

// fate is what became of a transaction.
type fate uint8

const (
	never fate = iota
	perhaps
	done
)

// chooseLot has some transactions allocate, and free what their client holds.
func (d *deal) chooseLot() {
	c := d.c
	if c.w.odds(4) {
		d.lot.size = 16 + c.w.dice.Uint64N(300)
	}
	if len(c.held) == 0 || !c.w.odds(3) {
		return
	}
	i := c.w.dice.IntN(len(c.held))
	if h := c.held[i]; len(h.blocks) == 1 {
		c.held = slices.Delete(c.held, i, i+1)
		d.lot.given, h.gone = h, true
	}
}

// reserve takes what is to be allocated, in the company that is believed to have most room, and then commits.
func (d *deal) reserve() {
	to, ok := d.c.roomiest(d.lot.size, nil)
	if d.lot.size == 0 || !ok {
		d.commit()
		return
	}
	seq, _ := d.s.begin()
	of := message.Txn{Client: d.s.id, Seq: seq}
	m := message.New(message.RESERVE)
	m.Txn, m.Size, m.Value = of, d.lot.size, uint64(to)
	d.s.do(to, m, d.patience(), func(a *message.Message, _ bool) {
		d.s.finished(seq)
		if a != nil && a.Status == message.Done {
			b := message.Block{Address: a.Address, Size: m.Size, Company: to, Behind: a.Address}
			d.lot.taken, d.lot.of = &holding{name: "an allocation made by a transaction", size: m.Size, at: a.Address, blocks: []message.Block{b}}, of
		}
		d.commit()
	})
}

// items are those of the lot in a company.
func (l *lot) items() (all []message.Item, companies []message.CompanyID) {
	if h := l.taken; h != nil {
		all = append(all, message.Item{Kind: message.TakeBlock, Of: l.of, Address: h.at, Size: h.size})
		companies = append(companies, h.blocks[0].Company)
	}
	if h := l.given; h != nil {
		all = append(all, message.Item{Kind: message.FreeBlock, Address: h.at, Size: h.size})
		companies = append(companies, h.blocks[0].Company)
	}
	return all, companies
}

// giveBack ends a reservation of which nothing came. What it does not reach, the owners end.
func (d *deal) giveBack() {
	if h := d.lot.taken; h != nil && !d.s.closed {
		d.s.tellAll(message.ABORT, d.lot.of, []message.CompanyID{h.blocks[0].Company}, 400, func(bool) {})
	}
	d.lot.taken = nil
}

// settleLot has the client hold what it has then.
func (d *deal) settleLot() {
	w, l := d.c.w, &d.lot
	if h := l.given; h != nil {
		switch d.fate {
		case never:
			h.gone = false
			d.c.held = append(d.c.held, h)
		default:
			h.freed = d.fate == done
			for i := range h.ends {
				w.strays = append(w.strays, h.ends[i].maybe...)
			}
		}
	}
	if h := l.taken; h != nil {
		switch d.fate {
		case never:
			d.giveBack()
		case perhaps:
			w.lostMallocs = append(w.lostMallocs, h)
		case done:
			w.did(tookInDeal)
			w.hold(h)
			d.c.held = append(d.c.held, h)
		}
	}
	d.lot = lot{}
}
