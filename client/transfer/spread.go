package transfer

import (
	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/tables/balance"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// outgrows reports whether the rows are too large for a packed table, which is one that is stored in a single company.
func (im *importer) outgrows() bool {
	d := im.store.Directory()
	return d.Settings.Packed && balance.Outgrows(im.stored, d.Company(1).Capacity)
}

// spread divides an existing table that is in one company among all, so that the rows do not have to move later. It only saves
// work: if it fails, for example because the client lacks the admin role, the nodes spread the table as it grows.
func (im *importer) spread() {
	shares := im.schema.Placement().Companies            // one for each company that has slots of the table
	companies := len(im.store.Directory().Companies) - 1 // company 0 holds the directory, and no keys
	if len(shares) > 1 || companies == 1 {
		return
	}

	im.options.Progress("spreading the table over all companies")
	ctx := wait.WithStepTimeout(im.ctx, im.options.Timeout)
	// Give each company an equal share of the slots.
	slots := im.schema.SlotsOf(shares[0].Company)
	for c := range companies {
		begin := c * len(slots) / companies
		end := (c + 1) * len(slots) / companies
		if err := kv.MoveSlots(ctx, im.store, im.name, slots[begin:end], message.CompanyID(c+1)); err != nil {
			break
		}
	}
	im.schema = withCurrentSlots(im.store, im.schema)
}

// withCurrentSlots returns s with the slot map of the client's directory. The types stay those that the rows were encoded with.
func withCurrentSlots(st *kv.Store, s *kv.Schema) *kv.Schema {
	now, err := st.FindAny(st.Directory(), s.Name)
	if err != nil || now.ID != s.ID {
		return s
	}
	return withSlotsOf(s, &now.Table)
}

// withSlotsOf returns s with the slot map of another definition of its table.
func withSlotsOf(s *kv.Schema, t *message.Table) *kv.Schema {
	next := *s
	// These four fields say where the table's slots are.
	next.Span = t.Span
	next.Slots = t.Slots
	next.Move = t.Move
	next.Moves = t.Moves
	return &next
}
