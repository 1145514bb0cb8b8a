package slots

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

// Stored records name slots, so the function must never change.
func TestSlotsArePinned(t *testing.T) {
	var got []int
	for _, l := range []Layout{{Companies: 2}, {Companies: 4}, {Companies: 65}, {4, "notes"}} {
		for _, key := range []string{"tabletab\x01alice", "tabletab\x03alice"} {
			got = append(got, l.Slot([]byte(key)))
		}
	}
	if want := []int{186, 72, 234, 24, 166, 25, 134, 134}; !slices.Equal(got, want) {
		t.Errorf("the slots are %#v, want %v", got, want)
	}
}

func TestSlotsRefinePlacementEvenly(t *testing.T) {
	for _, companies := range []int{2, 4} {
		l := Layout{Companies: companies}
		counts := make([]int, l.table().SlotCount())
		for i := range 200 * len(counts) {
			key := fmt.Appendf(nil, "tabletab\x01user%d", i)
			slot := l.Slot(key)
			if counts[slot]++; l.table().SlotOwner(slot) != tables.Place(key, companies) {
				t.Fatalf("slot %d of %q is not in the company that had the key before slots", slot, key)
			}
		}
		if least, most := slices.Min(counts), slices.Max(counts); least < 140 || most > 260 {
			t.Errorf("with %d companies, slots have %d to %d keys, want about 200", companies, least, most)
		}
	}
}

// The ranges of stored keys that a batch locks must hold exactly the keys between its positions.
func TestRangesMatchPositions(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	random := func() []byte {
		key := append([]byte("tabletab"), byte(1+r.IntN(3)))
		if r.IntN(2) == 0 {
			key = append(key, bytes.Repeat([]byte{0xff}, message.MaxKey-len(key)-2)...)
		}
		for range 1 + r.IntN(2) {
			key = append(key, []byte{0, 1, 0xff}[r.IntN(3)])
		}
		return key
	}
	for range 3000 {
		key, from, before := random(), []Position{"", PositionOf(random())}[r.IntN(2)], []Position{End, PositionOf(random())}[r.IntN(2)]
		items, err := message.ParseItems(appendRanges(nil, "tabletab", from, before))
		got := slices.ContainsFunc(items, func(x message.Item) bool { return bytes.Compare(x.Key, key) <= 0 && bytes.Compare(key, x.Last) < 0 })
		if p := PositionOf(key); err != nil || got != (from.Compare(p) <= 0 && p.Compare(before) < 0) {
			t.Fatalf("%q in [%q, %q): %v, %v", p, from, before, got, err)
		}
	}
}

func TestRedirectNamesEachItem(t *testing.T) {
	for _, owners := range []int{4, message.MaxCompany} {
		a, want := new(message.Message), make([]message.CompanyID, message.MaxItems)
		for i := range want {
			if want[i] = message.CompanyID(i * 7 % (owners + 1)); want[i] != 0 {
				a.Blocks = AppendRedirect(a.Blocks, i, want[i])
			}
		}
		for i, c := range Targets(a, len(want)) {
			if c != want[i] && (c != 0 || owners == 4 || i < message.MaxBlocks) { // many owners do not fit into one reply
				t.Fatalf("with %d owners, item %d goes to company %d, want %d", owners, i, c, want[i])
			}
		}
		if len(a.Blocks) > message.MaxBlocks {
			t.Errorf("the reply has %d blocks", len(a.Blocks))
		}
	}
}

func FuzzParse(f *testing.F) {
	initial := Initial(Layout{4, "notes"})
	f.Add(initial.Append(nil))
	f.Add(initial.with(&message.SlotMove{Slots: []uint16{1, 2}}, entry{2, 1, 1, 5, "\x01a", "\x03z"}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := Parse(b)
		if err != nil {
			return
		}
		again, err := Parse(r.Append(nil))
		if err != nil || again.Layout != r.Layout || !slices.Equal(again.slots, r.slots) {
			t.Fatalf("the record changes when it is stored: %v", err)
		}
		if c := r.Owner([]byte("tabletab\x01m")); c == 0 || int(c) >= r.Span() {
			t.Errorf("a key is in company %d, outside the span %d", c, r.Span())
		}
	})
}
