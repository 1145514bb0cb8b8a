package grant

import (
	"maps"
	"slices"

	"dmalloc/message"
)

// Memory is a node's pages of one shared memory, and their spares. Programs reach a page only after the caller has let them,
// which it does by the table.
type Memory interface {
	Fill(first int, data []byte) // pages that no program reaches
	Protect(first, n int)        // programs write them no more
	Punch(first, n int)          // programs read them no more, and the bytes go
	Read(first, n int) []byte    // good until the next call
	Stow(first, n int) []byte    // copies pages to their spares, and returns those
	Unstow(first, n int)         // copies spares to their pages
	Forget(first, n int)         // the spares go
}

// maxAsked is how many Wants of a node are under way.
const maxPendingWants = 64

// Holder is one node's side of a shared memory.
type Holder struct {
	self  message.NodeID
	table []Entry // outlives the Holder, as the Memory does
	mem   Memory
	out   Sender

	epoch        uint64 // 0: it is in none
	home         message.NodeID
	begun        bool
	pendingWants []pageRun
	given        map[int]struct{} // pages that got a spare in this epoch
}

type pageRun struct{ first, n int }

// NewHolder goes on from a table. It finishes what the Holder before it may have left half done.
func NewHolder(self message.NodeID, table []Entry, mem Memory, out Sender) *Holder {
	h := &Holder{self: self, table: table, mem: mem, out: out, given: map[int]struct{}{}}
	Runs(0, len(table), h.State, func(first, n int, s State) {
		if !s.Valid() {
			mem.Punch(first, n)
		}
	})
	return h
}

// State is what the node has of a page.
func (h *Holder) State(page int) State { return h.table[page].State() }

// Begun says whether the home grants pages.
func (h *Holder) Begun() bool { return h.begun }

// Holds counts the valid pages and the spares.
func (h *Holder) Holds() (valid, spares int) {
	for _, e := range h.table {
		if e.State().Valid() {
			valid++
		} else if e.State() != Absent {
			spares++
		}
	}
	return valid, spares
}

// Enter begins an epoch.
func (h *Holder) Enter(m *message.Mapping) {
	h.epoch, h.home, h.begun, h.pendingWants = m.Epoch, m.Home, false, nil
	for i, e := range h.table {
		if e.State().Valid() {
			h.table[i] = entry(e.State(), firstStamp(m.Epoch))
		}
	}
	h.releaseSpares(0)
	clear(h.given) // the survey decides about these spares
	h.Tell(Message{Kind: Have, Data: reportOf(h.table)})
}

// Freeze leaves the epoch and takes all pages from the programs. They stay as spares, for the next epoch to decide about.
func (h *Holder) Freeze() {
	h.epoch, h.begun = 0, false
	Runs(0, len(h.table), h.State, func(first, n int, s State) {
		if s == Exclusive {
			h.mem.Protect(first, n)
		}
	})
	// Shared pages go first: others will soon write them without asking.
	for _, step := range [][2]State{{Shared, spare}, {Exclusive, spareFor + State(h.self)}} {
		Runs(0, len(h.table), h.State, func(first, n int, s State) {
			if s == step[0] {
				h.mem.Stow(first, n)
				h.setState(first, n, step[1])
				h.mem.Punch(first, n)
			}
		})
	}
}

// Wipe forgets all that a frozen Holder has, because the log has forgotten its node. It says whether programs had written
// pages that nobody else has seen.
func (h *Holder) Wipe() (unseen bool) {
	for i, e := range h.table {
		if e != 0 {
			unseen, h.table[i] = unseen || e.recipient() == h.self, 0
		}
	}
	h.mem.Forget(0, len(h.table))
	return unseen
}

// Tell sends a message to the home.
func (h *Holder) Tell(m Message) {
	m.Epoch = h.epoch
	h.out.Send(h.home, m)
}

// Want asks for those of the pages that are neither here nor asked for. Fewer may come: the caller asks again after each answer.
func (h *Holder) Want(first, n int, write bool) {
	if !h.begun {
		return
	}
	lacks := func(page int) bool {
		return !h.State(page).Allows(write) && !slices.ContainsFunc(h.pendingWants, func(r pageRun) bool { return r.first <= page && page < r.first+r.n })
	}
	Runs(first, min(first+n, len(h.table)), lacks, func(first, n int, lacking bool) {
		if lacking && len(h.pendingWants) < maxPendingWants {
			h.pendingWants = append(h.pendingWants, pageRun{first, n})
			h.Tell(Message{Kind: Want, First: first, Pages: n, Write: write})
		}
	})
}

// Handle does what a message asks. False means that it counts for nothing (GRANT7).
func (h *Holder) Handle(m Message) bool {
	if h.epoch == 0 || m.Epoch != h.epoch || m.First+m.Pages > len(h.table) || m.Pages > MaxRun || m.Kind == Bytes && len(m.Data) != m.Pages*message.PageSize {
		return false
	}
	switch m.Kind {
	case Survey:
		h.Tell(Message{Kind: Have, Data: reportOf(h.table)})
	case Begin:
		h.begun = true
	case Give:
		h.give(m)
	case Drop:
		h.setState(m.First, m.Pages, Absent)
		h.mem.Punch(m.First, m.Pages)
		h.Tell(Message{Kind: Done, First: m.First})
	case Show:
		h.protect(m)
		h.setState(m.First, m.Pages, Shared)
		h.Tell(Message{Kind: Done, First: m.First, Data: h.mem.Read(m.First, m.Pages)})
	case Bytes, Upgrade, Again, Lost:
		h.handleReply(m)
	case Revive:
		h.mem.Unstow(m.First, m.Pages)
		h.setEntries(m, Shared)
		h.mem.Forget(m.First, m.Pages)
	case Forget:
		h.setState(m.First, m.Pages, Absent)
		h.mem.Forget(m.First, m.Pages)
	case Settled:
		h.releaseSpares(m.Stamp)
	}
	return true
}

func (h *Holder) handleReply(m Message) {
	h.pendingWants = slices.DeleteFunc(h.pendingWants, func(r pageRun) bool { return r.first == m.First })
	switch m.Kind {
	case Upgrade:
		h.setEntries(m, Exclusive)
	case Bytes:
		h.mem.Fill(m.First, m.Data)
		if m.Write {
			h.setEntries(m, Exclusive)
		} else {
			h.setEntries(m, Shared)
		}
		h.Tell(Message{Kind: Done, First: m.First})
	}
}

// give keeps the order of GRANT3.
func (h *Holder) give(m Message) {
	h.protect(m)
	if m.Write {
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
	m.Kind, m.Stamp = Bytes, m.Stamp+1
	h.out.Send(m.Node, m)
}

func (h *Holder) protect(m Message) {
	if slices.ContainsFunc(h.table[m.First:][:m.Pages], func(e Entry) bool { return e.State() == Exclusive }) {
		h.mem.Protect(m.First, m.Pages)
	}
}

// settle forgets the spares of pages that have come back, or were given before a stamp.
func (h *Holder) releaseSpares(before uint64) {
	var batch pageRun
	for _, page := range slices.Sorted(maps.Keys(h.given)) {
		if e := h.table[page]; e.State() >= spare {
			if e.Stamp() >= before {
				continue
			}
			h.setState(page, 1, Absent)
		}
		delete(h.given, page)
		if page != batch.first+batch.n {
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

// set gives the pages of a message a state and the message's stamp.
func (h *Holder) setEntries(m Message, s State) {
	for i := range m.Pages {
		h.table[m.First+i] = entry(s, m.Stamp)
	}
}

// turn changes the state of pages and keeps their stamps.
func (h *Holder) setState(first, n int, s State) {
	for i := first; i < first+n; i++ {
		h.table[i] = entry(s, h.table[i].Stamp())
	}
}
