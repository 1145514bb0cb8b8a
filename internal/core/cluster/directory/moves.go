package directory

import (
	"encoding/json"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A table's keys are divided into slots, and its slot map says which company has each slot. This file applies TABLEMOVE, which
// records a move of some slots from one company to another. The directory only tracks the move; the nodes copy the keys. A move
// has up to three steps:
//
//	begin   records the move as the table's Move
//	cancel  is optional, and marks the move as Cancelled; it stays in progress until its end
//	end     clears Move and, unless the move was canceled, gives its slots to the target in the slot map
//
// These fields of a message.Table are its placement:
//
//	Slots      the slot map, with one byte for each slot; nil until a move has changed it
//	Move       the move in progress, or nil
//	Moves      how many moves have begun, which is also the ID of the latest
//	Companies  the number of companies that the table began with, including the directory
//	Span       the number that it may use by now, counted in the same way; 0 if it has never moved

// moveSlots applies one step of a move (DIRECTORY20). A step that was planned for another state is refused with Stale.
func moveSlots(d *message.Directory, step uint64, data []byte) company.Result {
	var req message.TableMove
	if err := json.Unmarshal(data, &req); err != nil || step > message.MoveCancel {
		return refuse(message.InvalidArgument, "invalid move of slots: the step is unknown, or the description is not valid JSON")
	}
	if !rulesFor(d).slotMoves {
		return lacks(d, "moving keys between companies")
	}
	t := d.Table(req.Name)
	if t == nil || t.ID != req.ID {
		return refuse(message.Missing, "table %s does not exist; run `kv tables` to list the tables", message.Quote(req.Name))
	}

	if step == message.MoveBegin {
		// Two moves that were planned at the same time would both count on the free space of the emptiest company. After is the
		// number of moves, of all tables, that this plan knew of.
		if req.After != nil && *req.After != d.MovesBegun() {
			return refuse(message.Stale, "another move began after this move of table %s was planned; plan it again", t.Name)
		}
		return beginMove(d, t, req.Move)
	}

	// The remaining steps must match the move in progress. The generations of its two companies must also be those that the sender
	// saw when it started, because a restore or a recovery may have undone its copying.
	if !t.Move.Equal(&req.Move) || req.Generations != moveGenerations(d, t.Move) {
		return refuse(message.Stale, "move %d of table %s has ended or changed; read the directory again", req.Move.ID, t.Name)
	}
	if step == message.MoveCancel {
		req.Move.Cancelled = true
		t.Move = &req.Move
		return company.Result{}
	}

	// The move ends. Unless it was canceled, its slots now belong to the target.
	if !t.Move.Cancelled {
		owners := make([]byte, t.SlotCount()) // a new map, because copies of the directory share the old one
		for slot := range owners {
			owners[slot] = byte(t.SlotOwner(slot))
			if t.Move.Has(slot) {
				owners[slot] = byte(t.Move.To)
			}
		}
		t.Slots = owners
	}
	t.Move = nil
	return company.Result{}
}

// moveGenerations returns the sum of the generations of a move's source and target. It grows if either is restored or recovered.
func moveGenerations(d *message.Directory, m *message.SlotMove) uint64 {
	return d.Company(m.From).Generation + d.Company(m.To).Generation
}

// beginMove records m as the table's move in progress, and extends the table's span to include the target.
func beginMove(d *message.Directory, t *message.Table, m message.SlotMove) company.Result {
	if t.Move != nil || m.ID != t.Moves+1 {
		return refuse(message.Stale, "another move of table %s began after this one was planned; plan it again", t.Name)
	}
	if m.Cancelled || !validMove(d, t, &m) {
		return refuse(message.InvalidArgument, "invalid move of table %s: it needs two different companies of the heap, and ascending slots that the first one has", t.Name)
	}

	span := max(t.Reach(), int(m.To)+1) // Reach is the table's present span, even if it has never moved
	t.Move = &m
	t.Moves = m.ID
	t.Span = span
	t.Legacy = false // that mark is only for a table that has never moved (markLegacy)
	d.KeysMoved = true
	return company.Result{}
}

// validMove reports whether m takes existing slots from their owner to another company of the heap.
func validMove(d *message.Directory, t *message.Table, m *message.SlotMove) bool {
	if m.To == 0 || m.To == m.From || d.Company(m.To) == nil || len(m.Slots) == 0 {
		return false
	}
	for i, slot := range m.Slots {
		ownedBySource := int(slot) < t.SlotCount() && t.SlotOwner(int(slot)) == m.From
		ascending := i == 0 || slot > m.Slots[i-1]
		if !ownedBySource || !ascending {
			return false
		}
	}
	return true
}

// validPlacement reports whether a table's slot map and move name only companies that exist and that the table may use.
func validPlacement(d *message.Directory, t *message.Table) bool {
	if t.Span == 0 { // the table has never moved
		return t.Slots == nil && t.Move == nil && t.Moves == 0
	}
	validSpan := 1 < t.Companies && t.Companies <= t.Span && t.Span <= len(d.Companies)
	if !validSpan {
		return false
	}

	if t.Slots != nil && len(t.Slots) != t.SlotCount() {
		return false
	}
	outside := func(c byte) bool { return c == 0 || int(c) >= t.Span }
	if slices.ContainsFunc(t.Slots, outside) {
		return false
	}

	if t.Move == nil {
		return true
	}
	return t.Move.ID == t.Moves && int(t.Move.To) < t.Span && validMove(d, t, t.Move)
}

// restorePlacements checks the placement of the tables that a restore has brought in, which may come from a file.
func restorePlacements(d *message.Directory) company.Result {
	for i := range d.Tables {
		t := &d.Tables[i]
		if !rulesFor(d).restoredPlacements {
			clearPlacement(t)
		}
		if !validPlacement(d, t) {
			return refuse(message.InvalidArgument, "the snapshot has an invalid slot map for table %s", message.Quote(t.Name))
		}
		d.KeysMoved = d.KeysMoved || t.Span != 0
	}
	return company.Result{}
}

// dropsSlotMaps refuses a snapshot or a restore from a client that predates slot maps, and so has left them out (DIRECTORY21).
func dropsSlotMaps(d *message.Directory, m *message.Message) company.Result {
	copiesTables := m.Op == message.KEEP || (m.Op == message.RESTORE && m.Value == message.RestoreApply) // KEEP adds a snapshot
	clientKnowsSlots := m.Size == message.KnowsSlots || rulesFor(d).assumeSlotMaps
	if !copiesTables || !d.KeysMoved || clientKnowsSlots {
		return company.Result{}
	}
	return refuse(message.Unsupported, "this client is too old for snapshots of a cluster whose tables have moved; use a current version of dmalloc")
}

// clearPlacement clears the fields of a table that format 6 has added.
func clearPlacement(t *message.Table) {
	t.Span = 0
	t.Slots = nil
	t.Move = nil
	t.Moves = 0
	t.Legacy = false
}

// markLegacy marks the existing tables as Legacy if an upgrade makes moves possible. The parameter to is the new format. The mark
// kept tables in place for clients that could not follow a move. It is still set, because owners that run the previous release set it.
func markLegacy(d *message.Directory, to int) {
	if !rulesFor(d).slotMoves && rulesOf(to).slotMoves {
		for i := range d.Tables {
			d.Tables[i].Legacy = true
		}
	}
}
