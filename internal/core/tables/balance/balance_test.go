package balance

import (
	"math/rand/v2"
	"slices"
	"testing"

	"dmalloc/message"
)

// heap is a model of a cluster in which moves take effect at once.
type heap struct {
	capacity, allocated []uint64 // by company; 0 is the directory
	tables              []*message.Table
	bytes               [][]uint64 // by table and slot
	refusing            int        // a company, or 0
	packed              bool
	widened             int
}

func newHeap(companies int, capacity uint64) *heap {
	h := &heap{capacity: []uint64{0}, allocated: []uint64{0}}
	for range companies {
		h.addCompany(capacity)
	}
	return h
}

func (h *heap) addCompany(capacity uint64) {
	h.capacity, h.allocated = append(h.capacity, capacity), append(h.allocated, 0)
}

func (h *heap) policy() Policy {
	p := Policy{Companies: len(h.capacity) - 1, InUse: len(h.capacity) - 1, Packed: h.packed, Overloaded: h.widened > 0}
	if h.packed {
		p.InUse = min(p.InUse, h.widened+1)
	}
	return p
}

func (h *heap) addTable(size func() uint64) *message.Table {
	t := &message.Table{Companies: h.policy().InUse + 1}
	bytes, owners := make([]uint64, t.SlotCount()), make([]byte, t.SlotCount())
	for slot := range bytes {
		bytes[slot], owners[slot] = size(), byte(t.SlotOwner(slot))
	}
	t.Slots, h.tables, h.bytes = owners, append(h.tables, t), append(h.bytes, bytes)
	return t
}

func (h *heap) load(c int) (l Load, parts []Part) {
	l = Load{Company: message.CompanyID(c), Stored: h.allocated[c], Capacity: h.capacity[c], Refuses: c == h.refusing}
	for i, t := range h.tables {
		p := Part{Table: t, Bytes: make([]uint64, t.SlotCount())}
		for _, slot := range t.SlotsOf(l.Company) {
			p.Bytes[slot] = h.bytes[i][slot]
		}
		l.Stored, parts = l.Stored+p.total(), append(parts, p)
	}
	l.LargestFree = l.Capacity - min(l.Capacity, l.Stored)
	return l, parts
}

// settle runs moves until none is planned, and counts them and their slots.
func (h *heap) settle(t *testing.T) (moves, slots int) {
	t.Helper()
	for before := -1; before != moves; {
		before = moves
		for c := 1; c < len(h.capacity); c++ {
			var others []Load
			for o := 1; o < len(h.capacity); o++ {
				if l, _ := h.load(o); o != c {
					others = append(others, l)
				}
			}
			from, parts := h.load(c)
			from.Blocked = h.packed && from.Free() == 0
			for i := range parts {
				if from.Blocked {
					parts[i].Waiting = make([]uint64, len(parts[i].Bytes))
				}
			}
			m, ok := h.policy().Next(from, others, parts)
			if !ok {
				continue
			}
			if !from.Blocked && !Relievable(from, others) && !h.policy().Uneven(m.Table, from) {
				t.Fatalf("the quick checks would have missed %+v", m)
			}
			for _, slot := range m.Slots {
				if m.Table.SlotOwner(slot) != from.Company {
					t.Fatalf("company %d gives away slot %d, which it does not have", c, slot)
				}
				m.Table.Slots[slot] = byte(m.To)
			}
			before := from.Stored
			from, _ = h.load(c)
			if to, _ := h.load(int(m.To)); from.Stored < before && to.fill() > from.fill()+1e-9 && (h.widened == 0 || !to.HasAmpleSpace()) {
				t.Fatalf("BALANCE1: %+v is fuller than %+v", to, from)
			} else if to.Stored > to.Capacity || to.Refuses {
				t.Fatalf("BALANCE3: the move does not fit into %+v", to)
			}
			if moves, slots = moves+1, slots+len(m.Slots); moves > 200 {
				t.Fatal("the moves do not end")
			}
		}
	}
	return moves, slots
}

func each(n uint64) func() uint64 { return func() uint64 { return n } }

func TestNewCompany(t *testing.T) {
	const capacity = 86 << 20 // a table starts with 86 slots in each of 3 companies
	for _, c := range []struct {
		name   string
		slot   uint64
		legacy bool
		moves  int
	}{
		{"full", 1 << 20, false, 3},
		{"large", 100 << 10, false, 3},
		{"small", 1 << 10, false, 0},
		{"large and legacy", 100 << 10, true, 3}, // stored directories still have this mark
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newHeap(3, capacity)
			table := h.addTable(each(c.slot))
			table.Legacy = c.legacy
			if moves, _ := h.settle(t); moves != 0 {
				t.Fatalf("%d moves in an even cluster", moves)
			}
			h.addCompany(capacity)
			moves, slots := h.settle(t)
			if arrived := len(table.SlotsOf(4)); moves != c.moves || slots != arrived || moves > 0 && (arrived < 60 || arrived > 66) {
				t.Errorf("%d moves of %d slots, and the new company has %d; want %d moves of a quarter of 258", moves, slots, arrived, c.moves)
			}
		})
	}
}

func TestKeysLeaveACompanyThatAllocationsFill(t *testing.T) {
	h := newHeap(3, 100<<20)
	table := h.addTable(each(200 << 10))
	h.allocated[2] = 80 << 20
	h.settle(t)
	if n := len(table.SlotsOf(2)); n != 0 {
		t.Errorf("the full company still has %d slots", n)
	}
	h.allocated[2] = 0
	h.settle(t)
	if n := len(table.SlotsOf(2)); n < 64 {
		t.Errorf("the company is empty again, but has only %d slots", n)
	}
}

func TestMovesEnd(t *testing.T) {
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 0))
		h := newHeap(1+r.IntN(5), 64<<20)
		for range 1 + r.IntN(3) {
			most := uint64(1) << (10 + r.IntN(10))
			h.addTable(func() uint64 { return r.Uint64N(most) * r.Uint64N(3) })
		}
		for range 3 {
			h.allocated[1+r.IntN(len(h.capacity)-1)] = r.Uint64N(60 << 20)
			h.addCompany(32<<20 + r.Uint64N(64<<20))
			h.settle(t)
		}
	}
}

func TestPackedMovesEnd(t *testing.T) {
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 1))
		h := newHeap(2+r.IntN(4), 64<<20)
		h.packed = true
		for range 1 + r.IntN(3) {
			most := uint64(1) << r.IntN(19)
			h.addTable(func() uint64 { return r.Uint64N(most) * r.Uint64N(3) })
		}
		for range 3 {
			h.allocated[1+r.IntN(len(h.capacity)-1)] = r.Uint64N(80 << 20)
			h.settle(t)
			h.widened += r.IntN(2)
		}
	}
}

func TestPackedTableSpreadsOnce(t *testing.T) {
	const capacity = 256 << 20
	h := newHeap(3, capacity)
	h.packed = true
	table := h.addTable(each(0))
	for size, moved := uint64(0), uint64(0); size < 3*capacity*99/100; size += 1 << 20 {
		for slot := range h.bytes[0] {
			h.bytes[0][slot] = size / 256
		}
		_, slots := h.settle(t)
		moved += uint64(slots) * size / 256
		if n := len(table.SlotsOf(1)); size < capacity/4 && n != 256 || size > capacity/4 && n != 86 || moved > capacity/6 {
			t.Fatalf("at %d bytes, company 1 has %d slots, and %d bytes have moved", size, n, moved)
		}
	}
}

// Both companies have the same free space, so levelling them cannot help.
func TestLargeChangeIsDiverted(t *testing.T) {
	const free = 1 << 20
	from := Load{Company: 1, Stored: 9 * free, Capacity: 10 * free, LargestFree: free, Blocked: true}
	to := Load{Company: 2, Stored: from.Stored, Capacity: from.Capacity, LargestFree: free}
	part := Part{Table: &message.Table{Companies: 2}, Bytes: slices.Repeat([]uint64{1}, 256), Waiting: make([]uint64, 256)}
	policy := Policy{Companies: 2, InUse: 1, Packed: true}
	part.Waiting[7], part.Waiting[9] = free*3/4, free*3/4
	if m, _ := policy.Next(from, []Load{to}, []Part{part}); !slices.Equal(m.Slots, []int{7}) {
		t.Errorf("slots %v move, want one of the two that wait", m.Slots)
	}
	part.Waiting[7], part.Waiting[9] = free+1, 0
	if m, ok := policy.Next(from, []Load{to}, []Part{part}); ok {
		t.Errorf("slots %v move for a change that fits nowhere", m.Slots)
	}
}

func TestStart(t *testing.T) {
	for _, c := range []struct {
		first, second, third uint64
		want                 message.CompanyID
	}{{60, 50, 0, 2}, {60, 51, 40, 3}, {90, 80, 70, 3}, {60, 55, 70, 0}} {
		others := []Load{{Company: 2, Stored: c.second, Capacity: 100}, {Company: 3, Stored: c.third, Capacity: 100}}
		if got, _ := Start(Load{Company: 1, Stored: c.first, Capacity: 100}, others); got != c.want {
			t.Errorf("%+v: got company %s", c, got)
		}
	}
}

func TestOverCapacity(t *testing.T) {
	h := newHeap(3, 1<<20)
	h.addTable(each(20 << 10))
	h.allocated[1] = 512 << 10
	if moves, _ := h.settle(t); moves != 0 {
		t.Errorf("%d moves between companies that are all over capacity", moves)
	}
	h.addCompany(1 << 20)
	h.settle(t)
	if l, _ := h.load(4); l.Free() >= 20<<10 {
		t.Errorf("the new company has space for another slot: %+v", l)
	}
}

func TestReliefSkipsACompanyThatRefuses(t *testing.T) {
	h := newHeap(3, 100<<20)
	table := h.addTable(each(200 << 10))
	h.allocated[1], h.allocated[3], h.refusing = 80<<20, 5<<20, 2
	h.settle(t)
	if n := len(table.SlotsOf(1)); n != 0 {
		t.Errorf("the full company still has %d slots", n)
	}
}
