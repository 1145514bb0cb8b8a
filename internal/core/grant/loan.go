package grant

import (
	"slices"

	"dmalloc/message"
)

// The home borrows units from the log when programs want their pages, and returns them when others do (GRANT2).

const (
	readAhead  = 64   // units that are borrowed together to read
	chorePages = 2048 // that a chore keeps from programs at a time, if a unit has no more
	choreJobs  = 8    // runs that a chore saves at a time
)

// borrow has the log lend the units of the pages, unless the first of them has to wait.
func (h *Home) borrow(r run, loan message.Loan) {
	free := func(u int) bool {
		return !h.locked[u] && h.m.Units[u].Loan < loan &&
			!slices.ContainsFunc(h.recalls, func(c message.Recall) bool { return c.First <= u && u < c.End && c.Loan < loan })
	}
	first, most := h.unit(r.first), h.unit(r.first+r.n-1)+1
	if !free(first) {
		return
	}
	if loan == message.LentToRead { // nothing can be lost by it
		most = min(max(most, first+readAhead), len(h.m.Units))
	}
	s := message.MapStep{First: first, End: first, Unit: message.Unit{Loan: loan, Floor: h.next()}}
	for ; s.End < most && free(s.End); s.End++ {
		h.locked[s.End] = true
	}
	h.log.Step(message.MapLend, s, func() {
		lend(&h.m, s)
		clear(h.locked[s.First:s.End])
		h.advance()
	})
}

// chore returns units to the log, some at a time.
type chore struct {
	next, end int          // units
	loan      message.Loan // that may stay
	takes     nodes        // from these it takes the copies
	then      func(lost bool)
	lost      bool

	upTo   int // it has locked the units from next to before here
	stage  int
	cursor int // the next page to save
	work   int // under way
}

// The stages of a chore's locked units.
const (
	choosing = iota
	calming
	saving
	taking
	returning
	unlocking
)

// Recall takes in what waiting requests need now. Until the next call those units are not borrowed again.
func (h *Home) Recall(all []message.Recall) {
	for _, r := range all {
		if !slices.Contains(h.recalls, r) && r.First >= 0 {
			c := &chore{next: r.First, end: min(r.End, len(h.m.Units)), loan: r.Loan, then: func(bool) {}}
			if r.Loan == message.NotLent {
				c.takes = h.present
			}
			h.chores = append(h.chores, c)
		}
	}
	h.recalls = all
	h.advance()
}

func (h *Home) flush(from int, m Message) {
	c := &chore{next: h.unit(m.First), end: h.unit(m.First+m.Pages-1) + 1, loan: message.LentToRead, then: func(lost bool) {
		h.Settle()
		h.send(1<<from, Message{Kind: Flushed, Stamp: m.Stamp, Write: lost})
	}}
	if m.Write {
		c.takes = 1 << from
	}
	h.chores = append(h.chores, c)
}

// doChores goes on with all chores, until one unlocks units: then it says so, and that chore goes to the end of the line.
func (h *Home) doChores() (unlocked bool) {
	for i := 0; i < len(h.chores) && !unlocked; i++ {
		c := h.chores[i]
		for c.stage != unlocking && h.step(c) {
			c.stage++
		}
		if unlocked = c.stage == unlocking && c.work == 0; unlocked {
			clear(h.locked[c.next:c.upTo])
			c.next, c.stage = c.upTo, choosing
		}
		if c.next >= c.end {
			h.chores = slices.Delete(h.chores, i, i+1)
			c.then(c.lost)
			i--
		} else if unlocked {
			h.chores = append(slices.Delete(h.chores, i, i+1), c)
		}
	}
	return unlocked
}

// step does a stage, and says whether the next one follows.
func (h *Home) step(c *chore) bool {
	if c.work > 0 && c.stage != saving {
		return false
	}
	first, end := c.next*h.m.UnitPages(), min(c.upTo*h.m.UnitPages(), len(h.pages))
	switch c.stage {
	case choosing:
		return h.choose(c)
	case calming:
		for _, j := range h.jobs {
			if j.first < end && first < j.first+j.n {
				return false
			}
		}
		c.cursor = first
	case saving:
		if h.save(c, end); c.work > 0 {
			return false
		}
		h.giveBack(c, message.LentToRead)
	case taking:
		for i := first; i < end; i++ {
			h.pages[i].written = false
		}
		h.take(c, first, end)
	case returning:
		h.giveBack(c, c.loan)
	}
	return true
}

// choose locks the next units that need work. A unit with a lost page stays as it is.
func (h *Home) choose(c *chore) bool {
	lost := func(u int) bool { _, is := slices.BinarySearch(h.lostUnits, u); return is }
	for ; c.next < c.end && !h.locked[c.next]; c.next++ {
		if lost(c.next) {
			c.lost = true
		} else if l := h.m.Units[c.next].Loan; l > c.loan || l != message.NotLent && c.takes != 0 {
			break
		}
	}
	most := min(c.end, c.next+max(1, chorePages/h.m.UnitPages()))
	for c.upTo = c.next; c.upTo < most && !h.locked[c.upTo] && !lost(c.upTo); c.upTo++ {
		h.locked[c.upTo] = true
	}
	return c.upTo > c.next
}

// save brings written pages to the log. Their holders keep copies.
func (h *Home) save(c *chore, end int) {
	for c.cursor < end && c.work < choreJobs {
		r, p := run{c.cursor, 1}, h.pages[c.cursor]
		for r.first+r.n < end && r.n < MaxRun && h.pages[r.first+r.n] == p {
			r.n++
		}
		if c.cursor += r.n; !p.written {
			continue
		}
		c.work++
		j := h.begin(r, page{holders: p.holders, written: true})
		h.ask(j, h.source(p.holders), Message{Kind: Show, First: r.first, Pages: r.n}, func(data []byte) {
			h.log.Save(r.first, data, func() {
				h.end(j)
				c.work--
				h.advance()
			})
		})
	}
}

// take has holders drop their copies, which are equal to the log's bytes.
func (h *Home) take(c *chore, first, end int) {
	Runs(first, end, func(i int) nodes { return h.pages[i].holders }, func(first, n int, holders nodes) {
		if holders&c.takes == 0 {
			return
		}
		c.work++
		j := h.begin(run{first, n}, page{holders: holders &^ c.takes})
		h.ask(j, holders&c.takes, Message{Kind: Drop, First: first, Pages: n}, func([]byte) {
			h.end(j)
			c.work--
		})
	})
}

func (h *Home) giveBack(c *chore, loan message.Loan) {
	if !slices.ContainsFunc(h.m.Units[c.next:c.upTo], func(u message.Unit) bool { return u.Loan > loan }) {
		return
	}
	s := message.MapStep{First: c.next, End: c.upTo, Unit: message.Unit{Loan: loan}}
	c.work++
	h.log.Step(message.MapReturn, s, func() {
		takeBack(&h.m, s)
		c.work--
		h.advance()
	})
}
