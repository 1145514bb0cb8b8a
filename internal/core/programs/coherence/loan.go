package coherence

import (
	"slices"

	"dmalloc/message"
)

// The home borrows units from the log when programs need their pages. It returns them when a client's request needs them, or when
// a holder asks for a flush (COHERENCE2).
//
// Loans are ordered: NotLent < LentToRead < LentToWrite. h.locked marks the units whose loan is being changed, and no page of
// such a unit is granted. After a log entry completes, h.advance resumes the requests and write-backs that were waiting.

const (
	readAhead          = 64   // units borrowed at once for reading
	writeBackPages     = 2048 // pages that a write-back locks at a time, unless a single unit is larger
	maxConcurrentSaves = 8    // runs of pages that a write-back saves at a time
)

// borrow asks the log to lend the units that contain r. It does nothing if the first unit is locked, is being recalled, or is
// already lent as needed.
func (h *Home) borrow(r pageRun, loan message.Loan) {
	borrowable := func(u int) bool {
		// A recall forbids only the loans above c.Loan. For example, a unit that is recalled to LentToRead may still be read.
		recalled := func(c message.Recall) bool { return c.First <= u && u < c.End && c.Loan < loan }
		return !h.locked[u] && h.m.Units[u].Loan < loan && !slices.ContainsFunc(h.recalls, recalled)
	}
	first := h.unit(r.first)
	limit := h.unit(r.first+r.n-1) + 1
	if !borrowable(first) {
		return
	}
	if loan == message.LentToRead { // reading ahead is safe, because a read loan cannot lose data
		limit = min(max(limit, first+readAhead), len(h.m.Units))
	}

	// Lock the units until the log has lent them, and then apply the same step to the home's copy of the mapping.
	s := message.MapStep{First: first, End: first, Unit: message.Unit{Loan: loan, Floor: h.nextStamp()}}
	for ; s.End < limit && borrowable(s.End); s.End++ {
		h.locked[s.End] = true
	}
	h.log.Step(message.MapLend, s, func() {
		lend(&h.m, s)
		clear(h.locked[s.First:s.End])
		h.advance()
	})
}

// writeBack saves the dirty pages of a range of units in the log and returns the units, one batch of units at a time. A batch
// goes through the stages below. advanceWriteBacks calls runStage after every event, and moves on to the next stage when it
// returns true.
//
// A stage may end with work still in flight. The stage after it then waits for that work. For example, stageReturn only proposes
// its log step, and stageUnlock waits until the step has completed.
//
// The loans are reduced in two steps. Once the pages are saved, a loan for reading is enough. That loan can end only after the
// members have dropped their copies, because nodes may hold copies only of lent units (COHERENCE2).
type writeBack struct {
	// The task, which Recall or flush sets.
	next, end  int             // the remaining units are [next, end); next advances with each batch
	loan       message.Loan    // the highest loan that may remain
	invalidate memberSet       // members whose copies it invalidates
	then       func(lost bool) // called when all units are done
	lost       bool            // a unit was skipped because it has a lost page

	// The current batch.
	lockedEnd int // its units are [next, lockedEnd)
	stage     int
	cursor    int // the next page to save, in stageSave
	inFlight  int // the saves, invalidations and log steps that have not completed; the next stage waits for them
}

// Each batch of a writeBack goes through these stages.
const (
	stageLock       = iota // lock the units, so that no new transfer of their pages starts
	stageDrain             // wait for the transfers that overlap the batch
	stageSave              // save the dirty pages, and reduce the loans to reading
	stageInvalidate        // drop the copies of the members in writeBack.invalidate
	stageReturn            // reduce the loans to writeBack.loan
	stageUnlock            // unlock the units; advanceWriteBacks does this itself
)

// Recall sets the ranges of units that waiting client requests need back, and starts a write-back for each new range. Until the
// next call, those units are not borrowed beyond the loan that their Recall allows.
func (h *Home) Recall(all []message.Recall) {
	for _, r := range all {
		if !slices.Contains(h.recalls, r) && r.First >= 0 {
			wb := &writeBack{next: r.First, end: min(r.End, len(h.m.Units)), loan: r.Loan, then: func(bool) {}}
			if r.Loan == message.NotLent { // no member may keep a copy
				wb.invalidate = h.present
			}
			h.writeBacks = append(h.writeBacks, wb)
		}
	}
	h.recalls = all
	h.advance()
}

// flush starts the write-back that a member has asked for with the Flush message m.
func (h *Home) flush(from int, m Message) {
	wb := &writeBack{
		next: h.unit(m.First),
		end:  h.unit(m.First+m.Pages-1) + 1,
		loan: message.LentToRead,
		then: func(lost bool) {
			h.ReleaseSpares()
			// The reply repeats the request's ID in Stamp, and uses Write to say that lost pages were skipped.
			h.send(1<<from, Message{Kind: Flushed, Stamp: m.Stamp, Write: lost})
		},
	}
	if m.Write { // the sender wants its copies dropped too
		wb.invalidate = 1 << from
	}
	h.writeBacks = append(h.writeBacks, wb)
}

// advanceWriteBacks runs the write-backs in order until one finishes a batch and unlocks its units, and reports whether that
// happened. That write-back moves to the end of the queue, so that the others get their turn.
func (h *Home) advanceWriteBacks() (unlocked bool) {
	for i := 0; i < len(h.writeBacks) && !unlocked; i++ {
		wb := h.writeBacks[i]
		for wb.stage != stageUnlock && h.runStage(wb) {
			wb.stage++
		}

		// The batch is finished once it has reached the last stage, and its last log step has completed.
		unlocked = wb.stage == stageUnlock && wb.inFlight == 0
		if unlocked {
			clear(h.locked[wb.next:wb.lockedEnd])
			wb.next = wb.lockedEnd
			wb.stage = stageLock
		}
		if wb.next >= wb.end { // no units remain
			h.writeBacks = slices.Delete(h.writeBacks, i, i+1)
			wb.then(wb.lost)
			i--
		} else if unlocked {
			h.writeBacks = append(slices.Delete(h.writeBacks, i, i+1), wb)
		}
	}
	return unlocked
}

// runStage runs the current stage of wb, and reports whether wb can move on to the next one.
func (h *Home) runStage(wb *writeBack) bool {
	if wb.inFlight > 0 && wb.stage != stageSave { // wait for the previous stage; only stageSave starts more work meanwhile
		return false
	}

	// The pages of the current batch are [first, end).
	first := wb.next * h.m.UnitPages()
	end := min(wb.lockedEnd*h.m.UnitPages(), h.pages.count)
	switch wb.stage {
	case stageLock:
		return h.lockUnits(wb)
	case stageDrain:
		if h.transferring(first, end) {
			return false
		}
		wb.cursor = first
	case stageSave:
		h.save(wb, end)
		if wb.inFlight > 0 {
			return false
		}
		h.returnUnits(wb, message.LentToRead)
	case stageInvalidate:
		for i := first; i < end; i++ { // the log now has these pages
			h.pages.at(i).dirty = false
		}
		h.invalidateCopies(wb, first, end)
	case stageReturn:
		h.returnUnits(wb, wb.loan)
	}
	return true
}

// transferring reports whether a transfer overlaps the pages [first, end).
func (h *Home) transferring(first, end int) bool {
	for _, t := range h.transfers {
		if t.first < end && first < t.first+t.n {
			return true
		}
	}
	return false
}

// lockUnits locks the next batch of units that need work, and reports whether there is one. It skips units that contain a lost
// page. If it returns false, either no units remain (wb.next >= wb.end), or wb must wait until the unit wb.next is unlocked.
func (h *Home) lockUnits(wb *writeBack) bool {
	lost := func(u int) bool {
		_, found := slices.BinarySearch(h.lostUnits, u)
		return found
	}

	// Skip to the first unit that needs work. Stop at a locked unit too, because its loan is about to change.
	for ; wb.next < wb.end && !h.locked[wb.next]; wb.next++ {
		if lost(wb.next) {
			wb.lost = true
			continue
		}
		loan := h.m.Units[wb.next].Loan
		mustInvalidate := loan != message.NotLent && wb.invalidate != 0
		if loan > wb.loan || mustInvalidate {
			break
		}
	}

	// Lock a batch from there. It ends before a unit that is already locked, or has a lost page.
	limit := min(wb.end, wb.next+max(1, writeBackPages/h.m.UnitPages()))
	wb.lockedEnd = wb.next
	for wb.lockedEnd < limit && !h.locked[wb.lockedEnd] && !lost(wb.lockedEnd) {
		h.locked[wb.lockedEnd] = true
		wb.lockedEnd++
	}
	return wb.lockedEnd > wb.next
}

// save starts writing the dirty pages from wb.cursor up to end to the log, at most maxConcurrentSaves runs at a time. Their
// holders keep shared copies.
func (h *Home) save(wb *writeBack, end int) {
	for wb.cursor < end && wb.inFlight < maxConcurrentSaves {
		// Take the next run of pages that are in the same state.
		r := pageRun{wb.cursor, 1}
		p := h.pages.get(wb.cursor)
		for r.first+r.n < end && r.n < MaxRun && h.pages.get(r.first+r.n) == p {
			r.n++
		}
		wb.cursor += r.n
		if !p.dirty {
			continue
		}

		// Downgrade makes one holder stop writing and send the contents. The pages stay dirty until stageInvalidate.
		wb.inFlight++
		t := h.beginTransfer(r, pageInfo{holders: p.holders, dirty: true})
		h.sendAndAwait(t, h.source(p.holders), Message{Kind: Downgrade, First: r.first, Pages: r.n}, func(data []byte) {
			h.log.Save(r.first, data, func() {
				h.endTransfer(t)
				wb.inFlight--
				h.advance()
			})
		})
	}
}

// invalidateCopies tells the members in wb.invalidate to drop their copies, which by now equal the log's version.
func (h *Home) invalidateCopies(wb *writeBack, first, end int) {
	holdersOf := func(page int) memberSet { return h.pages.get(page).holders }
	Runs(first, end, holdersOf, func(first, n int, holders memberSet) {
		if holders&wb.invalidate == 0 {
			return
		}
		wb.inFlight++
		t := h.beginTransfer(pageRun{first, n}, pageInfo{holders: holders &^ wb.invalidate})
		h.sendAndAwait(t, holders&wb.invalidate, Message{Kind: Drop, First: first, Pages: n}, func([]byte) {
			h.endTransfer(t)
			wb.inFlight-- // Handle runs this callback for a Done, and calls advance itself afterward
		})
	})
}

// returnUnits reduces the loans of the current batch to at most loan. It writes no log entry if none is higher.
func (h *Home) returnUnits(wb *writeBack, loan message.Loan) {
	if !slices.ContainsFunc(h.m.Units[wb.next:wb.lockedEnd], func(u message.Unit) bool { return u.Loan > loan }) {
		return
	}
	s := message.MapStep{First: wb.next, End: wb.lockedEnd, Unit: message.Unit{Loan: loan}}
	wb.inFlight++
	h.log.Step(message.MapReturn, s, func() {
		reduceLoans(&h.m, s)
		wb.inFlight--
		h.advance()
	})
}
