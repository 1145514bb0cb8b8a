package grant

import (
	"iter"
	"math/bits"
	"slices"

	"dmalloc/message"
)

// Log is the company's log as the home of one epoch uses it. Each method returns at once, and calls then when it is done. After
// a failure it never does, and the caller begins a new epoch.
type Log interface {
	Step(step uint64, s message.MapStep, then func()) // MapLend or MapReturn
	Load(first, n int, then func(data []byte))
	Save(first int, data []byte, then func()) // keeps nothing of data
}

// nodes is a set of members, by their places in the mapping.
type memberSet uint64

func (s memberSet) all() iter.Seq[int] {
	return func(yield func(int) bool) {
		for ; s != 0 && yield(bits.TrailingZeros64(uint64(s))); s &= s - 1 {
		}
	}
}

// page is what the home knows of one.
type pageInfo struct {
	holders   memberSet
	exclusive bool
	dirty     bool // it may be newer than the log's
	busy      bool // a job has it
	lost      bool
}

// job is pages on their way.
type transfer struct {
	pageRun
	stamp       uint64
	pendingAcks int               // for so many Done
	then        func(data []byte) // after the last
}

type want struct {
	from int
	pageRun
	write bool
}

// Home grants the pages of a shared memory for one epoch.
type Home struct {
	m    message.Mapping
	out  Sender
	log  Log
	self int

	reports    []report
	unreported memberSet // have not reported yet
	present    memberSet

	pages      []pageInfo
	locked     []bool // units whose loan is being changed
	lostUnits  []int
	lostPages  int
	stamp      uint64
	givers     memberSet // may have spares
	transfers  map[int]*transfer
	wants      []want // first come, first served
	writeBacks []*writeBack
	recalls    []message.Recall
}

// NewHome begins an epoch. before is this node's Home of an earlier one, or nil.
func NewHome(m message.Mapping, previous *Home, out Sender, log Log) *Home {
	m.Units = slices.Clone(m.Units)
	h := &Home{m: m, out: out, log: log, reports: make([]report, len(m.Members)), pages: make([]pageInfo, m.Pages()),
		locked: make([]bool, len(m.Units)), stamp: firstStamp(m.Epoch), transfers: map[int]*transfer{}}
	sameHome := previous != nil && previous.m.HomeSince == m.HomeSince
	for i := range h.pages {
		h.pages[i].dirty = m.Units[h.unit(i)].Loan == message.LentToWrite && (!sameHome || i >= len(previous.pages) || previous.pages[i].dirty)
	}
	for i, x := range m.Members {
		if x.Left == 0 {
			h.present |= 1 << i
		}
	}
	h.self, h.unreported = h.memberIndex(m.Home), h.present
	h.send(h.present&^(1<<h.self), Message{Kind: Survey})
	return h
}

func (h *Home) unit(page int) int { return page / h.m.UnitPages() }

func (h *Home) memberIndex(n message.NodeID) int {
	return slices.IndexFunc(h.m.Members, func(x message.Mapper) bool { return x.Node == n && x.Left == 0 })
}

func (h *Home) send(to memberSet, m Message) {
	m.Epoch = h.m.Epoch
	for i := range to.all() {
		h.out.Send(h.m.Members[i].Node, m)
	}
}

// next is a new stamp. The one behind it is for the receiver of a page.
func (h *Home) nextStamp() uint64 {
	h.stamp += 2
	return h.stamp
}

// Spent says that the epoch's stamps will run out: it is time for another.
func (h *Home) Spent() bool { return h.stamp-firstStamp(h.m.Epoch) >= 1<<(countBits-1) }

// Lost is how many pages are lost, and in which units.
func (h *Home) Lost() (pages int, units []int) { return h.lostPages, h.lostUnits }

// IsLost says whether a page is.
func (h *Home) IsLost(page int) bool { return h.pages[page].lost }

// Handle takes a message from a holder.
func (h *Home) Handle(node message.NodeID, m Message) {
	from := h.memberIndex(node)
	if from < 0 || m.Epoch != h.m.Epoch || m.First+m.Pages > len(h.pages) {
		return
	}
	switch t := h.transfers[m.First]; {
	case m.Kind == Have && h.unreported != 0:
		h.reports[from] = slices.Clone(m.Data)
		if h.unreported &^= 1 << from; h.unreported == 0 {
			h.rebuild()
		}
	case m.Kind == Want && m.Pages > 0 && len(h.wants) < maxPendingWants*message.MaxMappers:
		h.wants = append(h.wants, want{from, pageRun{m.First, min(m.Pages, MaxRun)}, m.Write})
	case m.Kind == Done && t != nil && t.pendingAcks > 0:
		if t.pendingAcks--; t.pendingAcks == 0 {
			t.then(m.Data)
		}
	case m.Kind == Flush && m.Pages > 0:
		h.flush(from, m)
	}
	h.advance()
}

// Settle lets holders forget the spares of pages that have arrived (GRANT4). The caller does it now and then.
func (h *Home) Settle() {
	before := h.stamp + 1
	for _, t := range h.transfers {
		before = min(before, t.stamp)
	}
	h.send(h.givers, Message{Kind: Settled, Stamp: before})
	if len(h.transfers) == 0 {
		h.givers = 0
	}
}

// advance begins all that can begin. Programs go before chores, so a unit that was lent is used before it is returned.
func (h *Home) advance() {
	for more := h.unreported == 0; more; {
		h.wants = slices.DeleteFunc(h.wants, h.serve)
		more = h.advanceWriteBacks()
	}
}

// serve answers a want, or begins to, for as many of its pages as are alike. False means that it has to wait.
func (h *Home) serve(w want) bool {
	p, to, need := h.pages[w.first], memberSet(1)<<w.from, message.LentToRead
	if w.write {
		need = message.LentToWrite
	}
	ready := func(page int) bool { return !h.locked[h.unit(page)] && h.m.Units[h.unit(page)].Loan >= need }
	switch {
	case p.lost:
		h.send(to, Message{Kind: Lost, First: w.first, Pages: 1})
		return true
	case p.busy:
		return false
	case !ready(w.first):
		h.borrow(w.pageRun, need)
		return false
	case p.holders&to != 0 && (p.exclusive || !w.write):
		h.send(to, Message{Kind: Again, First: w.first})
		return true
	}
	n := 1
	for n < w.n && h.pages[w.first+n] == p && ready(w.first+n) {
		n++
	}
	h.transferPages(pageRun{w.first, n}, p, w)
	return true
}

// move brings pages, which are all as p, to the node that wants them.
func (h *Home) transferPages(r pageRun, p pageInfo, w want) {
	to, source := memberSet(1)<<w.from, h.source(p.holders)
	after := pageInfo{holders: p.holders | to, dirty: p.dirty}
	others := memberSet(0)
	if p.holders&to != 0 {
		source = to
	}
	if w.write {
		after, others = pageInfo{holders: to, exclusive: true, dirty: true}, p.holders&^source
	}
	t := h.beginTransfer(r, after)
	m := Message{First: r.first, Pages: r.n, Write: w.write, Stamp: t.stamp, Node: h.m.Members[w.from].Node}
	end := func([]byte) { h.endTransfer(t) }
	h.sendAndAwait(t, others, Message{Kind: Drop, First: r.first, Pages: r.n}, func([]byte) {
		switch source {
		case to:
			m.Kind = Upgrade
			h.send(to, m)
			h.endTransfer(t)
		case 0:
			h.log.Load(r.first, r.n, func(data []byte) {
				m.Kind, m.Data = Bytes, data
				h.sendAndAwait(t, to, m, end)
			})
		default:
			if m.Kind = Give; w.write {
				h.givers |= source
			}
			h.sendAndAwait(t, source, m, end)
		}
	})
}

// source chooses one of the holders: this node if it can, which saves a message.
func (h *Home) source(holders memberSet) memberSet {
	if self := memberSet(1) << h.self; holders&self != 0 {
		return self
	}
	return holders & -holders
}

// begin makes a job. Its pages are noted as they will be after it.
func (h *Home) beginTransfer(r pageRun, after pageInfo) *transfer {
	after.busy = true
	for i := range r.n {
		h.pages[r.first+i] = after
	}
	t := &transfer{pageRun: r, stamp: h.nextStamp()}
	h.transfers[r.first] = t
	return t
}

// ask sends a message, and goes on after one Done for each receiver.
func (h *Home) sendAndAwait(t *transfer, to memberSet, m Message, then func(data []byte)) {
	if to == 0 {
		then(nil)
		return
	}
	t.pendingAcks, t.then = bits.OnesCount64(uint64(to)), then
	h.send(to, m)
}

func (h *Home) endTransfer(t *transfer) {
	for i := range t.n {
		h.pages[t.first+i].busy = false
	}
	delete(h.transfers, t.first)
}
