package keydrill

import (
	"context"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

const moveEvery = 300 * time.Millisecond

// moveSlots moves about half of the slots that one company has to another company. Every third move is of the namespace.
func (a *actor) moveSlots(round int) {
	name := a.w.table
	if round%3 == 2 && a.w.cfg.Namespace != "" {
		name = a.w.cfg.Namespace
	}
	var slots []int
	_, err := a.call(func(ctx context.Context, h *client.Heap) error {
		d, err := h.Directory(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(d.Tables, func(t message.Table) bool { return t.Name == name })
		if i < 0 {
			return message.Errorf(message.Missing, "table %s does not exist", name)
		}
		t := d.Tables[i]
		first := a.rng.IntN(t.SlotCount())
		from := t.SlotOwner(first)
		for s := range t.SlotCount() {
			if s == first || t.SlotOwner(s) == from && a.rng.IntN(2) == 0 {
				slots = append(slots, s)
			}
		}
		to := message.CompanyID(1 + (int(from)+a.rng.IntN(a.w.cfg.Companies-1))%a.w.cfg.Companies)
		return h.MoveSlots(ctx, name, slots, to)
	})
	if err == nil {
		a.w.count(func(f *Figures) { f.Moves, f.Slots = f.Moves+1, f.Slots+len(slots) })
	}
}
