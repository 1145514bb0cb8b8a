package coherence

import (
	"iter"
	"math/bits"
	"slices"

	"dmalloc/message"
)

// The home serves a member's Want for pages in these steps:
//
//  1. Handle queues the request in h.wants, and advance passes the queue to serve after every event.
//  2. serve leaves it waiting while its first page is busy, or until the log has lent the page's unit (borrow, in loan.go).
//  3. transferPages marks the pages as busy. For a write, it sends Drop to the holders other than the source, and awaits their
//     Done.
//  4. The pages then come from a holder (Give), from the log (Bytes or Zeros), or are already at the requester (Upgrade).
//  5. The requester's Done ends the transfer. An Upgrade needs none.
//
// Nothing blocks: a step that waits leaves a callback in its transfer, or with the Log.

// Log is the company's Raft log, as seen by the home of one epoch. Each method returns immediately, and calls its parameter then
// when it has completed. After a failure the callback is never invoked, and the Home's caller starts a new epoch.
type Log interface {
	Step(step uint64, s message.MapStep, then func()) // MapLend or MapReturn
	Load(first, n int, then func(data []byte))
	Save(first int, data []byte, then func()) // must not retain data
}

// firstUse is the number of blank pages that a node gets when it asks for fewer. A page is blank if no node has it, and the log
// has only zeros for it.
const firstUse = 16

// memberSet is a bit set of indexes into the mapping's Members.
type memberSet uint64

// all iterates over the indexes in the set, in ascending order.
func (s memberSet) all() iter.Seq[int] {
	return func(yield func(int) bool) {
		for ; s != 0; s &= s - 1 { // clears the lowest bit
			if !yield(bits.TrailingZeros64(uint64(s))) {
				return
			}
		}
	}
}

// pageInfo is the home's record of one page. While the page is busy, it has the state that the page will have after the transfer.
type pageInfo struct {
	holders   memberSet // the members with a valid copy
	exclusive bool      // there is one holder, which may write
	dirty     bool      // may be newer than the log's version
	busy      bool      // part of a transfer
	lost      bool      // its latest version may be on an absent member (COHERENCE6)
}

// transfer is an operation in progress on a run of pages: a move to another node, a save or an invalidation.
type transfer struct {
	pageRun
	stamp       uint64            // issued when it began; a holder that gives the pages away puts it on its spares
	pendingAcks int               // Done messages still expected
	then        func(data []byte) // called after the last one
}

// want is a member's pending request for pages.
type want struct {
	from int // index into the mapping's Members
	pageRun
	write bool
}

// Home coordinates access to the pages of one shared memory region for one epoch. It starts by collecting the members' tables
// (recovery.go). It then serves their requests, borrowing units from the log and returning them as needed (loan.go).
type Home struct {
	m    message.Mapping // a private copy, whose Units follow the loans that this Home obtains and returns
	out  Sender
	log  Log
	self int // this node's index in the mapping's Members

	// Recovery, at the start of the epoch.
	reports    []report  // the members' tables, by index; nil once recovery is complete
	unreported memberSet // members whose tables have not arrived yet
	present    memberSet // the members that are present in this epoch

	pages      pageTable         // by page number
	locked     []bool            // by unit: its loan is being changed, so none of its pages is granted
	lostUnits  []int             // the units that have a lost page, in ascending order
	lostPages  int               // the number of lost pages
	stamp      uint64            // the last stamp that was issued
	givers     memberSet         // members that may have spares to release
	transfers  map[int]*transfer // by first page
	wants      []want            // first come, first served
	writeBacks []*writeBack      // the saves and returns of units that are in progress
	recalls    []message.Recall  // the units that the log wants back

	// Only for a sparse mapping (sparse.go).
	touched  int        // the number of pages that are not blank
	quota    int        // the limit for touched
	starved  bool       // a request waits for a higher quota
	discards []*discard // in the order of their arrival
}

// NewHome starts the epoch of m. previous is this node's Home from an earlier epoch, or nil.
func NewHome(m message.Mapping, previous *Home, out Sender, log Log) *Home {
	m.Units = slices.Clone(m.Units)
	h := &Home{
		m:         m,
		out:       out,
		log:       log,
		reports:   make([]report, len(m.Members)),
		pages:     pageTable{count: pagesOf(&m), chunks: map[int]*chunk{}},
		locked:    make([]bool, len(m.Units)),
		stamp:     firstStamp(m.Epoch),
		transfers: map[int]*transfer{},
	}

	// Any page that is lent for writing may be dirty, unless this node has been the home throughout and knows that it is clean.
	sameHome := previous != nil && previous.m.HomeSince == m.HomeSince // HomeSince is the epoch in which the home was chosen
	if !sameHome {
		previous = nil
	}
	if m.Sparse() {
		h.inheritSparse(previous)
	} else {
		h.inheritDense(previous)
	}

	for i, x := range m.Members {
		if x.Left == 0 { // Left is the first epoch without the member
			h.present |= 1 << i
		}
	}
	h.self = h.memberIndex(m.Home)
	h.unreported = h.present
	// Ask the other members for their tables. The home's own Holder reports when it enters the epoch.
	h.send(h.present&^(1<<h.self), Message{Kind: Survey})
	return h
}

// inheritDense creates the record of every page. previous is nil unless this node has been the home since its epoch.
func (h *Home) inheritDense(previous *Home) {
	for i := range h.pages.count {
		knownClean := previous != nil && i < previous.pages.count && !previous.pages.get(i).dirty
		h.pages.at(i).dirty = h.m.Units[h.unit(i)].Loan == message.LentToWrite && !knownClean
	}
}

// unit returns the unit that contains a page.
func (h *Home) unit(page int) int { return unitOf(&h.m, page) }

// memberIndex returns the index of a present member in the mapping's Members, or -1.
func (h *Home) memberIndex(n message.NodeID) int {
	return slices.IndexFunc(h.m.Members, func(x message.Mapper) bool { return x.Node == n && x.Left == 0 })
}

func (h *Home) send(to memberSet, m Message) {
	m.Epoch = h.m.Epoch
	for i := range to.all() {
		h.out.Send(h.m.Members[i].Node, m)
	}
}

// nextStamp returns a new stamp. It skips a value, because a page that moves needs two: the sender's spare gets the stamp, and
// the receiver's copy gets the stamp plus 1, which marks it as the newer one (Holder.give).
func (h *Home) nextStamp() uint64 {
	h.stamp += 2
	return h.stamp
}

// NeedsNewEpoch reports whether half of the epoch's stamps are used, in which case the caller should start a new epoch.
func (h *Home) NeedsNewEpoch() bool { return h.stamp-firstStamp(h.m.Epoch) >= 1<<(countBits-1) }

// Lost returns the number of lost pages, and the units that contain them.
func (h *Home) Lost() (pages int, units []int) { return h.lostPages, h.lostUnits }

// IsLost reports whether a page is lost (COHERENCE6).
func (h *Home) IsLost(page int) bool { return h.pages.get(page).lost }

// Handle processes a message from a holder.
func (h *Home) Handle(node message.NodeID, m Message) {
	from := h.memberIndex(node)
	if from < 0 || m.Epoch != h.m.Epoch || m.First+m.Pages > h.pages.count {
		return
	}

	switch t := h.transfers[m.First]; {
	case m.Kind == Have && h.unreported != 0: // a member's table, during recovery
		h.reports[from] = slices.Clone(m.Data)
		h.unreported &^= 1 << from
		if h.unreported == 0 {
			h.rebuild()
		}
	case m.Kind == Want && m.Pages > 0 && len(h.wants) < maxPendingWants*message.MaxMappers: // correct holders stay below this limit
		h.wants = append(h.wants, want{from, pageRun{m.First, min(m.Pages, MaxRun)}, m.Write})
	case m.Kind == Done && t != nil && t.pendingAcks > 0:
		t.pendingAcks--
		if t.pendingAcks == 0 {
			t.then(m.Data)
		}
	case m.Kind == Flush && m.Pages > 0 && !h.m.Sparse(): // a member asks to save pages in the log
		h.flush(from, m)
	case m.Kind == Discard && m.Pages > 0 && h.m.Sparse():
		h.queueDiscard(from, m)
	}
	h.advance()
}

// ReleaseSpares tells holders to discard the spares of pages that have arrived (COHERENCE4). The caller calls it periodically.
func (h *Home) ReleaseSpares() {
	// Find the lowest stamp of an unfinished transfer, or a stamp above all others if there is none. Every page that was sent
	// with a lower stamp has arrived.
	before := h.stamp + 1
	for _, t := range h.transfers {
		before = min(before, t.stamp)
	}
	h.send(h.givers, Message{Kind: Settled, Stamp: before})
	if len(h.transfers) == 0 { // all pages have arrived, so that message has released all spares
		h.givers = 0
	}
}

// advance starts all work that is not blocked. Page requests go before write-backs, so that a newly lent unit is used before it
// is returned.
func (h *Home) advance() {
	for more := h.unreported == 0; more; { // nothing is served until all members have reported
		h.advanceDiscards()
		h.starved = false                             // until serve finds otherwise
		h.wants = slices.DeleteFunc(h.wants, h.serve) // keeps the requests that must wait
		more = h.advanceWriteBacks()                  // true if it has unlocked units, for which requests may be waiting
	}
}

// serve answers a request or starts a transfer for it, and returns false if the request has to wait. The request's first page
// decides. A transfer covers only the leading pages that are in the same state as that one, and the holder asks again for the
// rest.
func (h *Home) serve(w want) bool {
	p := h.pages.get(w.first)
	to := memberSet(1) << w.from
	need := message.LentToRead
	if w.write {
		need = message.LentToWrite
	}
	// A page is ready if the log has lent its unit as needed. Loans are ordered: a loan for writing also allows reading.
	ready := func(page int) bool { return !h.locked[h.unit(page)] && h.m.Units[h.unit(page)].Loan >= need }
	beforeDiscards := h.pagesBeforeDiscards(w.first)

	switch {
	case p.lost:
		h.send(to, Message{Kind: Lost, First: w.first, Pages: 1})
		return true
	case p.busy || beforeDiscards == 0:
		return false
	case !ready(w.first):
		h.borrow(w.pageRun, need) // the request is served again when the loan arrives
		return false
	case p.holders&to != 0 && (p.exclusive || !w.write): // the requester's copy already allows this access
		h.send(to, Message{Kind: AlreadyHeld, First: w.first})
		return true
	}

	// blank takes the holders from p, the first page. That is valid for a later page too, because the loop below calls blank only
	// after it has found that page's state to equal p.
	blank := func(page int) bool { return p.holders == 0 && h.m.Units[h.unit(page)].Blank }
	if blank(w.first) {
		// No other node uses blank pages yet, and a program reads them only to write them, so grant several for writing.
		w.n = h.blankGrant(w.pageRun)
		w.write = true
	}
	if w.n == 0 {
		h.starved = true
		return false
	}
	w.n = min(w.n, beforeDiscards)

	// Extend the transfer over the following pages for as long as they are like the first.
	n := 1
	for n < w.n && h.pages.get(w.first+n) == p && ready(w.first+n) && blank(w.first+n) == blank(w.first) {
		n++
	}
	if h.m.Sparse() && blank(w.first) {
		h.touched += n
	}
	h.transferPages(pageRun{w.first, n}, p, w)
	return true
}

// transferPages grants the pages r, which are all in state p, to the node that sent w. For a write, it first invalidates the
// other copies.
func (h *Home) transferPages(r pageRun, p pageInfo, w want) {
	to := memberSet(1) << w.from
	source := h.source(p.holders) // the member that supplies the pages; 0 if none has them
	if p.holders&to != 0 {        // the requester already has a shared copy
		source = to
	}

	// A reader joins the holders. A writer becomes the only holder, so the others must drop their copies. The source gets no
	// Drop, because it is either the writer itself, or gives up its copy when it sends the pages.
	after := pageInfo{holders: p.holders | to, dirty: p.dirty}
	mustDrop := memberSet(0)
	if w.write {
		after = pageInfo{holders: to, exclusive: true, dirty: true}
		mustDrop = p.holders &^ source
	}

	// First make the other holders drop their copies. When they have, get the pages to the requester.
	t := h.beginTransfer(r, after)
	m := Message{First: r.first, Pages: r.n, Write: w.write, Stamp: t.stamp, Node: h.m.Members[w.from].Node}
	end := func([]byte) { h.endTransfer(t) }
	h.sendAndAwait(t, mustDrop, Message{Kind: Drop, First: r.first, Pages: r.n}, func([]byte) {
		switch {
		case source == to: // the requester's own copy becomes exclusive
			m.Kind = Upgrade
			h.send(to, m)
			h.endTransfer(t)
		case source == 0 && h.m.Units[h.unit(r.first)].Blank: // no node has the pages, and the log has only zeros
			m.Kind = Zeros
			h.sendAndAwait(t, to, m, end)
		case source == 0: // no node has the pages, so they come from the log
			h.log.Load(r.first, r.n, func(data []byte) {
				m.Kind, m.Data = Bytes, data
				h.sendAndAwait(t, to, m, end)
			})
		default: // the source sends the pages to the requester, and it is the requester that replies with Done
			m.Kind = Give
			if w.write { // the source keeps a spare, which ReleaseSpares must release
				h.givers |= source
			}
			h.sendAndAwait(t, source, m, end)
		}
	})
}

// source chooses the holder that sends a page. It prefers this node, which saves a network message.
func (h *Home) source(holders memberSet) memberSet {
	if self := memberSet(1) << h.self; holders&self != 0 {
		return self
	}
	return holders & -holders // the member with the lowest index
}

// beginTransfer marks the pages as busy, and records the state that they will have after the transfer.
func (h *Home) beginTransfer(r pageRun, after pageInfo) *transfer {
	after.busy = true
	for i := range r.n {
		*h.pages.at(r.first + i) = after
	}
	t := &transfer{pageRun: r, stamp: h.nextStamp()}
	h.transfers[r.first] = t
	return t
}

// sendAndAwait sends m, and arranges for then to be called once as many Done messages have arrived as m has receivers.
func (h *Home) sendAndAwait(t *transfer, to memberSet, m Message, then func(data []byte)) {
	if to == 0 {
		then(nil)
		return
	}
	t.pendingAcks = bits.OnesCount64(uint64(to))
	t.then = then
	h.send(to, m)
}

func (h *Home) endTransfer(t *transfer) {
	for i := range t.n {
		h.pages.at(t.first + i).busy = false
	}
	delete(h.transfers, t.first)
}
