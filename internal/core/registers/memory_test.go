package registers

import (
	"slices"

	"dmalloc/message"
)

// MaxWaiting is the most unsynced puts that a Memory holds. It drops further ones without a reply.
const MaxWaiting = 1024

// Cell is a replica's copy of a register.
type Cell struct {
	Tag   message.Tag
	Value []byte
}

// Memory is an in-memory replica. Its simulated disk survives a crash, but puts that have not been synced do not. Tests use it in
// place of a node, which is built on the same Replica.
//
//	Step ──▶ waiting ──Sync──▶ disk ──▶ acknowledged, readable
//	            │                │
//	          Crash            Lose
type Memory struct {
	Replica
	disk    map[message.RegisterID]Cell
	waiting []Request
}

// NewMemory returns a replica with an empty disk and configuration c.
func NewMemory(self message.Member, c message.Registers) *Memory {
	return &Memory{
		Replica: Replica{Self: self, Config: c.Clone(), planted: planted},
		disk:    map[message.RegisterID]Cell{},
	}
}

// Step handles a request. It replies immediately, unless the reply must wait for Sync.
func (m *Memory) Step(q Request) []Reply {
	switch m.Decide(q) {
	case Show:
		c := m.shows(q.Register)
		return []Reply{m.ReadReply(q, c.Tag, uint64(len(c.Value)), c.Value)}
	case Store:
		if len(m.waiting) >= MaxWaiting {
			return nil
		}
		m.waiting = append(m.waiting, q)
		if m.wrong(acknowledgeEarly) {
			return []Reply{m.Acknowledged(q)}
		}
		return nil
	}
	return []Reply{m.Refused(q)}
}

// shows returns the cell that a read sees, which is the one on disk.
func (m *Memory) shows(id message.RegisterID) Cell {
	c := m.disk[id]
	if m.wrong(showEarly) {
		for _, q := range m.waiting {
			if q.Register == id && q.Tag.Compare(c.Tag) > 0 {
				c = Cell{q.Tag, q.Value}
			}
		}
	}
	return c
}

// Sync writes the waiting puts to disk, and returns their acknowledgments.
func (m *Memory) Sync() []Reply {
	var out []Reply
	for _, q := range m.waiting {
		m.keep(q.Register, Cell{q.Tag, q.Value})
		if !m.wrong(acknowledgeEarly) {
			out = append(out, m.Acknowledged(q))
		}
	}
	m.waiting = nil
	return out
}

// keep stores a cell if its tag is larger than that on disk (REGISTER3).
func (m *Memory) keep(id message.RegisterID, c Cell) {
	if c.Tag.Compare(m.disk[id].Tag) > 0 || m.wrong(overwrite) {
		m.disk[id] = c
	}
}

// Dirty reports whether any put is waiting for Sync.
func (m *Memory) Dirty() bool { return len(m.waiting) > 0 }

// Crash discards the unsynced puts. The disk and the configuration survive.
func (m *Memory) Crash() { m.waiting = nil }

// Lose simulates the loss of the disk. The replica returns as a new member, with a new incarnation and no configuration.
func (m *Memory) Lose() {
	m.waiting = nil
	m.disk = map[message.RegisterID]Cell{}
	if m.wrong(forgetAndServe) || m.wrong(recoverAndServe) {
		return
	}
	m.Self.Incarnation++
	m.Config = message.Registers{}
}

// Cell returns the on-disk copy of a register.
func (m *Memory) Cell(id message.RegisterID) Cell { return m.disk[id] }

// List returns up to most registers on disk, starting at from, and whether there are more.
func (m *Memory) List(from message.RegisterID, most int) (rows []Entry, more bool) {
	for id, c := range m.disk {
		if !id.Less(from) {
			rows = append(rows, Entry{id, c.Tag, uint64(len(c.Value))})
		}
	}
	slices.SortFunc(rows, func(a, b Entry) int {
		if a.Register.Less(b.Register) {
			return -1
		}
		return 1
	})
	if len(rows) > most {
		return slices.Clip(rows[:max(most, 0)]), true
	}
	return rows, false
}
