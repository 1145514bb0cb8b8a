package coherence

import (
	"iter"
	"maps"
	"slices"

	"dmalloc/message"
)

// Memory stores a node's pages of one shared memory region, and their spares. Programs can access a page only after the caller
// has mapped it for them, which it does according to the Holder's table.
type Memory interface {
	Fill(first int, data []byte) // writes pages that no program can access yet
	Protect(first, n int)        // revokes the programs' write access
	Punch(first, n int)          // revokes all access and discards the contents
	Read(first, n int) []byte    // the result is valid until the next call
	Stow(first, n int) []byte    // copies pages to their spares, and returns the spares
	Unstow(first, n int)         // copies spares to their pages
	Forget(first, n int)         // discards the spares
	// Extents iterates in ascending order over the parts of the pages [first, end) in which the table can have entries other
	// than 0. The Holder scans only those, because the table of a sparse mapping is huge.
	Extents(first, end int) iter.Seq2[int, int]
}

// maxPendingWants limits a node's unanswered Want messages.
const maxPendingWants = 64

// zeros is the contents of the blank pages that a Zeros message grants.
var zeros [MaxRun * message.PageSize]byte

// Holder is one node's side of the protocol. It requests pages from the home, and sends, downgrades or invalidates its copies
// when the home tells it to.
//
// The node's copy of a page has one of five states. Programs can access only the first two, which are the valid ones:
//
//	Shared      a read-only copy
//	Exclusive   the only valid copy, which is writable
//	spare       a backup copy, of which any node may have a newer version
//	spareFor+n  a backup copy, of which only node n, its recipient, can have a newer version
//	Absent      no copy
//
// These events change the state:
//
//	Bytes, Zeros, Upgrade     the reply to a Want: the page becomes Shared, or Exclusive for a write
//	Downgrade, Give to read   it becomes Shared
//	Give to write, to node n  it becomes spareFor+n, and Absent once Settled confirms its arrival
//	Drop, Erase               it becomes Absent
//	Freeze                    a valid page becomes a spare
//	Revive, Forget            the home's recovery makes a spare Shared, or Absent
//
// With KeepSpares, a page stays a spare wherever it would become Absent.
type Holder struct {
	// KeepSpares makes the node keep its last version of every page that it gives up (COHERENCE9).
	KeepSpares bool

	self  message.NodeID
	table []Entry // the state and stamp of each page; it outlives the Holder, like mem
	mem   Memory
	out   Sender

	// Enter resets these for each epoch.
	epoch        uint64 // 0 before Enter and after Freeze
	home         message.NodeID
	begun        bool             // the home has sent Begin in this epoch
	pendingWants []pageRun        // the Wants that have no reply yet; a reply names its Want by the first page
	given        map[int]struct{} // pages that it gave to a writer in this epoch, and whose spares await releaseSpares
}

// pageRun is n consecutive pages.
type pageRun struct{ first, n int }

// NewHolder returns a Holder that continues from an existing table. It punches all pages that are not valid, because the previous
// Holder may have been killed between updating the table and punching.
func NewHolder(self message.NodeID, table []Entry, mem Memory, out Sender) *Holder {
	h := &Holder{self: self, table: table, mem: mem, out: out, given: map[int]struct{}{}}
	h.stateRuns(func(first, n int, s State) {
		if !s.Valid() {
			mem.Punch(first, n)
		}
	})
	return h
}

// extents iterates over the used parts of the table.
func (h *Holder) extents() iter.Seq2[int, int] { return h.mem.Extents(0, len(h.table)) }

// stateRuns calls f for each run of consecutive pages that have the same state, in the used parts of the table.
func (h *Holder) stateRuns(f func(first, n int, s State)) {
	for first, end := range h.extents() {
		Runs(first, end, h.State, f)
	}
}

// report sends the table to the home.
func (h *Holder) report() { h.SendToHome(Message{Kind: Have, Data: reportOf(h.table, h.extents())}) }

// State returns the state of the node's copy of a page.
func (h *Holder) State(page int) State { return h.table[page].State() }

// Begun reports whether the home has finished recovery and grants pages.
func (h *Holder) Begun() bool { return h.begun }

// PageCounts counts the valid pages and the spares.
func (h *Holder) PageCounts() (valid, spares int) {
	h.stateRuns(func(_, n int, s State) {
		if s.Valid() {
			valid += n
		} else if s != Absent {
			spares += n
		}
	})
	return valid, spares
}

// Enter starts the epoch of m, and reports the node's table to the home.
func (h *Holder) Enter(m *message.Mapping) {
	h.epoch = m.Epoch
	h.home = m.Home
	h.begun = false
	h.pendingWants = nil

	// The valid copies are known to be up to date at the start of the epoch (COHERENCE5).
	h.stateRuns(func(first, n int, s State) {
		if s.Valid() {
			h.setEntries(Message{First: first, Pages: n, Stamp: firstStamp(m.Epoch)}, s)
		}
	})

	h.releaseSpares(0) // no stamp is below 0, so this releases only the spares of pages that have returned to this node
	clear(h.given)     // the home's recovery decides what happens to the other spares
	h.report()
}

// Freeze leaves the epoch and revokes the programs' access to all pages. The pages become spares, which the recovery of the next
// epoch revives or discards.
func (h *Holder) Freeze() {
	h.epoch, h.begun = 0, false
	h.stateRuns(func(first, n int, s State) {
		if s == Exclusive {
			h.mem.Protect(first, n) // stop the writes before the page is copied to its spare
		}
	})

	// Turn the pages into spares. Revoke shared pages first, because other nodes will soon write them without asking this one.
	//
	// No other node can have a newer version of an exclusive page. Its spare records that by naming this node as the recipient.
	for _, step := range [][2]State{{Shared, spare}, {Exclusive, spareFor + State(h.self)}} { // from, to
		h.stateRuns(func(first, n int, s State) {
			if s == step[0] {
				h.mem.Stow(first, n)
				h.setState(first, n, step[1])
				h.mem.Punch(first, n)
			}
		})
	}
}

// Wipe discards everything that a frozen Holder has, after the log has dropped its node from the mapping. It reports whether that
// included pages held exclusively, whose writes no other node has seen.
func (h *Holder) Wipe() (unseen bool) {
	for first, end := range h.extents() {
		for _, e := range h.table[first:end] {
			unseen = unseen || e.recipient() == h.self // Freeze has made this node the recipient of its exclusive pages
		}
		clear(h.table[first:end])
	}
	h.mem.Forget(0, len(h.table))
	return unseen
}

// SendToHome sends a message to the home.
func (h *Holder) SendToHome(m Message) {
	m.Epoch = h.epoch
	h.out.Send(h.home, m)
}

// Want requests those pages of a range that the node lacks and has not requested yet. The home may grant only some of them, so
// the caller calls Want again after each reply.
func (h *Holder) Want(first, n int, write bool) {
	if !h.begun {
		return
	}
	lacks := func(page int) bool { return !h.State(page).Allows(write) && !h.Wanted(page) }
	Runs(max(first, 0), min(first+n, len(h.table)), lacks, func(first, n int, lacking bool) {
		if lacking && len(h.pendingWants) < maxPendingWants {
			h.pendingWants = append(h.pendingWants, pageRun{first, n})
			h.SendToHome(Message{Kind: Want, First: first, Pages: n, Write: write})
		}
	})
}

// Wanted reports whether a request for a page has no reply yet.
func (h *Holder) Wanted(page int) bool {
	return slices.ContainsFunc(h.pendingWants, func(r pageRun) bool { return r.first <= page && page < r.first+r.n })
}

// Handle processes a message. It returns false if it ignores the message as malformed or as part of another epoch (COHERENCE7).
func (h *Holder) Handle(m Message) bool {
	inEpoch := h.epoch != 0 && m.Epoch == h.epoch
	validRange := m.First+m.Pages <= len(h.table) && (m.Pages <= MaxRun || m.Kind == Erase)
	validData := m.Kind != Bytes || len(m.Data) == m.Pages*message.PageSize
	if !inEpoch || !validRange || !validData {
		return false
	}

	switch m.Kind {
	case Survey: // the home asks for the table
		h.report()
	case Begin:
		h.begun = true
	case Give: // send the pages to m.Node
		h.give(m)
	case Drop: // invalidate the copies
		if h.KeepSpares {
			h.mem.Stow(m.First, m.Pages)
			h.setState(m.First, m.Pages, spare)
		} else {
			h.setState(m.First, m.Pages, Absent)
		}
		h.mem.Punch(m.First, m.Pages)
		h.SendToHome(Message{Kind: Done, First: m.First})
	case Erase:
		for first, end := range h.mem.Extents(m.First, m.First+m.Pages) {
			clear(h.table[first:end])
		}
		h.mem.Punch(m.First, m.Pages)
		h.mem.Forget(m.First, m.Pages)
		h.SendToHome(Message{Kind: Done, First: m.First})
	case Downgrade: // the home wants to save the pages in the log
		h.protect(m)
		h.setState(m.First, m.Pages, Shared)
		h.SendToHome(Message{Kind: Done, First: m.First, Data: h.mem.Read(m.First, m.Pages)})
	case Zeros: // the grant of blank pages, which carries no data
		m.Kind = Bytes
		m.Data = zeros[:m.Pages*message.PageSize]
		h.handleReply(m)
	case Bytes, Upgrade, AlreadyHeld, Lost:
		h.handleReply(m)
	case Revive: // recovery has chosen these spares, so they become valid copies again
		h.mem.Unstow(m.First, m.Pages)
		h.setEntries(m, Shared)
		h.mem.Forget(m.First, m.Pages)
	case Forget: // recovery does not need these spares
		if h.KeepSpares { // keep them, but without a recipient, because other nodes may have changed the page since
			h.setState(m.First, m.Pages, spare)
			break
		}
		h.setState(m.First, m.Pages, Absent)
		h.mem.Forget(m.First, m.Pages)
	case Settled: // the pages that were sent before m.Stamp have arrived
		h.releaseSpares(m.Stamp)
	}
	return true
}

// handleReply processes the reply to a Want. AlreadyHeld and Lost only end the request.
func (h *Holder) handleReply(m Message) {
	h.pendingWants = slices.DeleteFunc(h.pendingWants, func(r pageRun) bool { return r.first == m.First })
	switch m.Kind {
	case Upgrade: // the node's shared copies become exclusive
		h.setEntries(m, Exclusive)
	case Bytes:
		h.mem.Fill(m.First, m.Data)
		if m.Write {
			h.setEntries(m, Exclusive)
		} else {
			h.setEntries(m, Shared)
		}
		h.SendToHome(Message{Kind: Done, First: m.First})
	}
}

// give sends pages to another node, following the order of COHERENCE3.
func (h *Holder) give(m Message) {
	h.protect(m)
	if m.Write { // the receiver gets the only copy, and this node keeps a spare (COHERENCE4)
		m.Data = h.mem.Stow(m.First, m.Pages)
		h.setEntries(m, spareFor+State(m.Node))
		h.mem.Punch(m.First, m.Pages)
		for i := range m.Pages {
			h.given[m.First+i] = struct{}{}
		}
	} else {
		h.setEntries(m, Shared)
		m.Data = h.mem.Read(m.First, m.Pages)
	}
	m.Kind = Bytes
	m.Stamp = m.Stamp + 1 // the stamp that the home has reserved for the receiver; see Home.nextStamp
	h.out.Send(m.Node, m)
}

// protect revokes the programs' write access to the pages of m, if they have any.
func (h *Holder) protect(m Message) {
	if slices.ContainsFunc(h.table[m.First:][:m.Pages], func(e Entry) bool { return e.State() == Exclusive }) {
		h.mem.Protect(m.First, m.Pages)
	}
}

// releaseSpares discards the spares of pages that this node has given to a writer (h.given), once they are no longer needed. A
// spare is unnecessary in two cases:
//
//   - The page has returned to this node. Its table entry already describes the new copy, and stays as it is.
//   - The page has reached its recipient, as has every page whose stamp is below the argument before. Its entry becomes Absent.
func (h *Holder) releaseSpares(before uint64) {
	if h.KeepSpares { // the node keeps all spares, so leave nothing for the loop below to release
		clear(h.given)
	}

	var batch pageRun // consecutive pages, which are discarded with one call
	for _, page := range slices.Sorted(maps.Keys(h.given)) {
		if e := h.table[page]; e.State() >= spare { // it is still a spare, so the page has not returned
			if e.Stamp() >= before { // it may still be on its way
				continue
			}
			h.setState(page, 1, Absent)
		}
		delete(h.given, page)
		if page != batch.first+batch.n { // it does not continue the batch, so start another
			h.forget(batch)
			batch = pageRun{first: page}
		}
		batch.n++
	}
	h.forget(batch)
}

func (h *Holder) forget(r pageRun) {
	if r.n > 0 {
		h.mem.Forget(r.first, r.n)
	}
}

// setEntries sets the pages of m to state s and to m's stamp.
func (h *Holder) setEntries(m Message, s State) {
	for i := range m.Pages {
		h.table[m.First+i] = entry(s, m.Stamp)
	}
}

// setState changes the state of pages and keeps their stamps.
func (h *Holder) setState(first, n int, s State) {
	for i := first; i < first+n; i++ {
		h.table[i] = entry(s, h.table[i].Stamp())
	}
}
