package message

import (
	"bytes"
	"slices"
)

// A table's keys are hashed into a fixed number of slots, and each slot is stored in one company. At first, the slots are divided
// evenly among the companies that the table was created with, in consecutive ranges. With three such companies:
//
//	company   1       2         3
//	slots     0–85    86–171    172–257
//
// A key's hash first selects one of those companies, and then one of its slots, so every key starts in the company in which it
// would be without slots. Slots can later move, also to other companies, and Table.Slots then has the company of each. That map
// only tells clients where to ask first; the companies themselves know which keys they own.
//
// Table.Companies is the number of companies that the table was created with, and Table.Span the number that it may use since its
// first move. Both count company 0, the directory, although it stores no keys, so Companies is 4 in the example. Hence the 1 that
// is subtracted or added below.

// tableSlots is the minimum number of slots in a table.
const tableSlots = 256

// Steps of TABLEMOVE, in its Value.
const (
	MoveBegin  = 0 // record the move, and let the table use its target
	MoveEnd    = 1 // the companies have finished: update the slot map
	MoveCancel = 2 // move back the keys that have already moved
)

// KnowsSlots is the Size of a KEEP or RESTORE whose sender has preserved the tables' slot maps. Stored logs may have such
// requests with 0.
const KnowsSlots = 1

// SlotMove is a transfer of some of a table's slots from one company to another. It is immutable, because copies of the
// directory share it.
type SlotMove struct {
	ID    uint64    `json:"id"` // Table.Moves when the move began
	From  CompanyID `json:"from"`
	To    CompanyID `json:"to"`
	Slots []uint16  `json:"slots"` // ascending
	// Cancelled means that the slots stay in From, and that the keys which have arrived in To are being moved back.
	Cancelled bool `json:"cancelled,omitempty"`
}

// TableMove is the argument of TABLEMOVE.
type TableMove struct {
	Name string   `json:"name"`
	ID   string   `json:"id"` // of the table
	Move SlotMove `json:"move"`
	// Generations is the sum of both companies' generations, as the mover (the process that transfers the keys) saw them before it
	// started. If the sum has changed since, a restore or a recovery may have undone the mover's work.
	Generations uint64 `json:"generations"`
	// After, in a MoveBegin, is the Directory.MovesBegun that the move was planned with. The move begins only if that is unchanged,
	// because two moves that were planned at the same time would both count on the free space of the emptiest company.
	After *uint64 `json:"after,omitempty"`
}

// MovesBegun returns the number of moves that all existing tables have begun.
func (d *Directory) MovesBegun() (n uint64) {
	for i := range d.Tables {
		n += d.Tables[i].Moves
	}
	return n
}

// Reach returns the number of companies, including the directory, that may hold keys of the table: they are 1 to Reach()-1.
func (t *Table) Reach() int { return max(t.Span, t.Companies) }

// SlotsPerCompany returns the number of slots that each of the table's first companies starts with.
func (t *Table) SlotsPerCompany() int {
	n := max(t.Companies-1, 1)
	return (tableSlots + n - 1) / n
}

// SlotCount returns the number of the table's slots, which never changes.
func (t *Table) SlotCount() int { return t.SlotsPerCompany() * max(t.Companies-1, 1) }

// SlotOwner returns the company that had a slot when the last move ended. During a move, some keys of the slots in t.Move are
// already in its target.
func (t *Table) SlotOwner(slot int) CompanyID {
	if slot < len(t.Slots) {
		return CompanyID(t.Slots[slot])
	}
	return CompanyID(slot/t.SlotsPerCompany() + 1) // no move has ended yet, so the slot is where it started
}

// SlotsOf returns the slots of which a company is the SlotOwner, in ascending order.
func (t *Table) SlotsOf(c CompanyID) (slots []int) {
	for slot := range t.SlotCount() {
		if t.SlotOwner(slot) == c {
			slots = append(slots, slot)
		}
	}
	return slots
}

// SamePlacement reports whether two definitions of a table put its keys into the same companies.
func (t *Table) SamePlacement(u *Table) bool {
	sameCompanies := t.Companies == u.Companies && t.Span == u.Span
	return sameCompanies && t.Moves == u.Moves && bytes.Equal(t.Slots, u.Slots) && t.Move.Equal(u.Move)
}

// Equal reports whether two moves are the same, and in the same state. Either may be nil.
func (m *SlotMove) Equal(n *SlotMove) bool {
	if m == nil || n == nil {
		return m == n
	}
	sameRoute := m.From == n.From && m.To == n.To
	return m.ID == n.ID && sameRoute && m.Cancelled == n.Cancelled && slices.Equal(m.Slots, n.Slots)
}

// Has reports whether a slot takes part in a move, which may be nil.
func (m *SlotMove) Has(slot int) bool {
	if m == nil {
		return false
	}
	_, found := slices.BinarySearch(m.Slots, uint16(slot))
	return found
}

// Involves reports whether a company is the source or the target of a move, which may be nil.
func (m *SlotMove) Involves(c CompanyID) bool { return m != nil && (m.From == c || m.To == c) }

// NextGeneration returns the generation in which a company begins after a restore or a recovery. A key's version includes a
// generation, and the company's new versions must be greater than all that its keys have had. Normally it suffices to add 1 to
// the company's own generation. But a key that has moved keeps the version that it got in another company. Once any keys have
// moved, the new generation therefore exceeds that of every company.
func (d *Directory) NextGeneration(id CompanyID) (next uint64) {
	for i := range d.Companies {
		if c := &d.Companies[i]; c.ID == id || d.KeysMoved { // the company itself or, once any keys have moved, all companies
			next = max(next, c.Generation+1)
		}
	}
	// It must also exceed the generations of the versions in restored snapshots and in dropped tables.
	return max(next, d.MinGeneration, GenerationOf(d.VersionFloor)+1)
}

// Placement summarizes where a table is stored, for people and for the HTTP API.
type Placement struct {
	Companies []SlotShare `json:"companies"` // those that have slots, in ascending order
	Moving    *SlotFlow   `json:"moving,omitempty"`
}

// SlotShare is the number of a table's slots that one company has.
type SlotShare struct {
	Company CompanyID `json:"company"`
	Slots   int       `json:"slots"`
}

// SlotFlow is the number of slots whose keys are being moved between two companies.
type SlotFlow struct {
	From  CompanyID `json:"from"`
	To    CompanyID `json:"to"`
	Slots int       `json:"slots"`
}

// Placement counts the table's slots by company.
func (t *Table) Placement() Placement {
	p := Placement{Companies: []SlotShare{}}
	for c := CompanyID(1); int(c) < t.Reach(); c++ {
		if n := len(t.SlotsOf(c)); n > 0 {
			p.Companies = append(p.Companies, SlotShare{c, n})
		}
	}

	if m := t.Move; m != nil {
		p.Moving = &SlotFlow{From: m.From, To: m.To, Slots: len(m.Slots)}
		if m.Cancelled { // the keys are moving back
			p.Moving.From, p.Moving.To = m.To, m.From
		}
	}
	return p
}

// PlacedTable is a table with the summary of its placement, as listings show it.
type PlacedTable struct {
	Table
	Placement Placement `json:"placement"`
}

// Placed pairs each table with the summary of its placement. The result is not nil.
func Placed(tables []Table) []PlacedTable {
	all := make([]PlacedTable, len(tables))
	for i := range tables {
		all[i] = PlacedTable{tables[i], tables[i].Placement()}
	}
	return all
}
