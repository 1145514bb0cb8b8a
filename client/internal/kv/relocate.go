package kv

import (
	"context"
	"slices"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// A move has three steps. The directory records it and lets the table use the target, the mover transfers the keys, and the
// directory updates its slot map. Anybody may run the later steps, any number of times.

// Relocate moves slots of a table or a namespace to a company. See tables.TableClient.MoveSlots.
func (st *Store) Relocate(ctx context.Context, name string, slots []int, to message.CompanyID) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	if err := rpc.Supports(ctx, st, directory.CanMoveSlots); err != nil {
		return err
	}
	st = idempotency.Unkeyed(st) // the steps are idempotent, and their number varies
	slots = slices.Compact(slices.Sorted(slices.Values(slots)))
	for {
		if err := st.FinishMove(ctx, name); err != nil {
			return err
		}
		d := st.Directory()
		s, err := st.findSchema(d, name)
		switch {
		case err != nil:
			return err
		case to == 0 || d.Company(to) == nil:
			return message.Errorf(message.InvalidArgument, "cannot move keys to company %s: the heap has companies 1 to %d", to, len(d.Companies)-1)
		case len(slots) > 0 && (slots[0] < 0 || slots[len(slots)-1] >= s.SlotCount()):
			return message.Errorf(message.InvalidArgument, "invalid slot: %s has slots 0 to %d", name, s.SlotCount()-1)
		case s.Move != nil:
			continue
		}
		first := slices.IndexFunc(slots, func(slot int) bool { return s.SlotOwner(slot) != to })
		if first < 0 {
			return nil
		}
		batch := slices.DeleteFunc(slices.Clone(slots), func(slot int) bool { return s.SlotOwner(slot) != s.SlotOwner(slots[first]) })
		if err := st.BeginMove(ctx, &s.Table, batch, to); err != nil && message.CodeOf(err) != message.Stale {
			return err
		}
	}
}

// BeginMove records a move of slots, which must be ascending and in one company. It fails with Stale if the table has had
// another move since t was read.
func (st *Store) BeginMove(ctx context.Context, t *message.Table, slots []int, to message.CompanyID) error {
	move := message.SlotMove{ID: t.Moves + 1, From: t.SlotOwner(slots[0]), To: to}
	for _, slot := range slots {
		move.Slots = append(move.Slots, uint16(slot))
	}
	return st.stepMove(ctx, message.MoveBegin, message.TableMove{Name: t.Name, ID: t.ID, Move: move})
}

// FinishMove completes the move that a table has in progress, if any. If the target has no space, it moves the keys back and
// fails with OutOfMemory.
func (st *Store) FinishMove(ctx context.Context, name string) error {
	var full error
	for {
		d, err := st.Decided(ctx)
		if err != nil {
			return err
		}
		s, err := st.findSchema(d, name)
		if err != nil {
			return err
		}
		if s.Move == nil {
			return full
		}
		said := message.TableMove{Name: name, ID: s.ID, Move: *s.Move, Generations: d.Company(s.Move.From).Generation + d.Company(s.Move.To).Generation}
		switch err = st.MoveSlots(ctx, s, nil); {
		case err == nil:
			err = st.stepMove(ctx, message.MoveEnd, said)
		case message.CodeOf(err) == message.OutOfMemory && !s.Move.Cancelled:
			full = message.Errorf(message.OutOfMemory, "cannot move keys of %s to company %s, which is full; they stay in company %s", name, s.Move.To, s.Move.From)
			err = st.stepMove(ctx, message.MoveCancel, said)
		}
		if err != nil && message.CodeOf(err) != message.Stale {
			return err
		}
	}
}

func (st *Store) stepMove(ctx context.Context, step uint64, said message.TableMove) error {
	m := message.New(message.TABLEMOVE)
	m.Value, m.Data = step, message.JSON(said)
	return st.Commit(ctx, m)
}

// versionMargin exceeds the versions and log indexes that a company can use up between two steps of one operation.
const versionMargin = 1 << 20

// restoreVersionOrder prepares the removal of a namespace whose documents have moved. A new namespace of the same name starts in
// the first companies again, so their versions must exceed all that the other companies have issued (DIRECTORY16).
func (st *Store) restoreVersionOrder(ctx context.Context, s *Schema) error {
	var floor uint64
	for _, c := range s.CompanyIDs() {
		m := message.New(message.REFRESH)
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: s.MarkerKey()})
		a, err := rpc.Ask(ctx, st, c, m)
		if err != nil {
			return err
		}
		floor = max(floor, a.Index, a.Length)
	}
	for _, c := range s.CompanyIDs()[:s.Companies-1] {
		marker := message.Item{Kind: message.SetKey, Key: s.MarkerKey(), Value: markerDropped, Version: floor + versionMargin}
		if err := st.changeWithRetry(ctx, c, marker); err != nil {
			return err
		}
	}
	return nil
}

// RepairTable is RepairPlacement for the table or namespace that has a name now.
func (st *Store) RepairTable(ctx context.Context, name string) error {
	s, err := st.findSchema(st.Directory(), name)
	if err != nil {
		return err
	}
	return st.RepairPlacement(ctx, s)
}
