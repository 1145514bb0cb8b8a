package kv

import (
	"context"
	"slices"

	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// This file drives a move of a table's hash slots from one company (shard) to another.
//
// A move takes slots from one company, the source, to another, the target. A table has at most one move in progress. It has three
// steps:
//
//	BeginMove    the directory records the move, and lists the target among the companies that may have the table's keys
//	FinishMove   Store.MoveSlots (move.go) transfers the keys
//	FinishMove   the directory updates its slot map, and ends the move
//
// Any client may call FinishMove, any number of times, so a move survives the client that began it.
//
// The function MoveSlots serves a user's request, and makes as many moves as that needs. It differs from the method
// Store.MoveSlots, which only transfers the keys of a move that has begun.

// MoveSlots moves slots of a table or a namespace to a company. See tables.TableClient.MoveSlots.
func MoveSlots(ctx context.Context, st *Store, name string, slots []int, to message.CompanyID) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	st = st.Unkeyed() // the steps are idempotent, and their number varies
	slots = slices.Compact(slices.Sorted(slices.Values(slots)))

	var begun message.Table // the table when this call last began a move
	var moving []int        // the slots of that move
	// Each round finishes the move in progress, and then begins one for some of the slots that are not in the target yet.
	for {
		if err := FinishMove(ctx, st, name); err != nil {
			return err
		}
		d := st.Directory()
		s, err := st.FindAny(d, name)
		switch {
		case err != nil:
			return err
		case to == 0 || d.Company(to) == nil:
			return message.Errorf(message.InvalidArgument, "cannot move keys to company %s: the heap has companies 1 to %d", to, len(d.Companies)-1)
		case len(slots) > 0 && (slots[0] < 0 || slots[len(slots)-1] >= s.SlotCount()):
			return message.Errorf(message.InvalidArgument, "invalid slot: %s has slots 0 to %d", name, s.SlotCount()-1)
		case s.Move != nil:
			continue // another move has begun, and must finish first
		}

		// s.Moves counts the table's moves, so it was begun.Moves+1 after this call's last move. If it is higher, others have
		// made moves since, and a node that balances the table may have moved the same slots away again. Drop those slots from
		// the request, or the node and this call would move them back and forth forever. Before this call's first move, begun is
		// zero and the IDs differ.
		if s.ID == begun.ID && s.Moves > begun.Moves+1 {
			slots = slices.DeleteFunc(slots, func(slot int) bool { return slices.Contains(moving, slot) })
		}
		first := slices.IndexFunc(slots, func(slot int) bool { return s.SlotOwner(slot) != to })
		if first < 0 {
			return nil
		}

		// One move takes slots from only one company.
		batch := slices.DeleteFunc(slices.Clone(slots), func(slot int) bool {
			return s.SlotOwner(slot) != s.SlotOwner(slots[first])
		})
		err = BeginMove(ctx, st, d, &s.Table, batch, to)
		if err == nil {
			begun = s.Table
			moving = batch
		} else if message.CodeOf(err) != message.Stale { // after Stale, another move has begun first, so try again
			return err
		}
	}
}

// BeginMove records a move of slots, which must be ascending and in one company. It fails with Stale if any table has begun
// a move since d, the directory that t is from.
func BeginMove(
	ctx context.Context,
	st *Store,
	d *message.Directory,
	t *message.Table,
	slots []int,
	to message.CompanyID,
) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	move := message.SlotMove{ID: t.Moves + 1, From: t.SlotOwner(slots[0]), To: to}
	for _, slot := range slots {
		move.Slots = append(move.Slots, uint16(slot))
	}
	tableMove := message.TableMove{Name: t.Name, ID: t.ID, Move: move, After: new(d.MovesBegun())}
	return logMoveStep(ctx, st, message.MoveBegin, tableMove)
}

// FinishMove completes the move that a table has in progress, if any. If the target has no space, it moves the keys back and
// fails with OutOfMemory.
func FinishMove(ctx context.Context, st *Store, name string) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}

	var full error // why the move was cancelled, if it was
	for {
		d, err := st.Decided(ctx)
		if err != nil {
			return err
		}
		s, err := st.FindAny(d, name)
		if err != nil {
			return err
		}
		if s.Move == nil {
			return full
		}

		// A restore or a recovery raises a company's generation, and may undo part of the transfer. So the directory refuses to
		// end the move if the sum of the two generations has changed since now.
		generations := d.Company(s.Move.From).Generation + d.Company(s.Move.To).Generation
		tableMove := message.TableMove{Name: name, ID: s.ID, Move: *s.Move, Generations: generations}
		err = st.MoveSlots(ctx, s, nil) // this method only transfers the keys
		switch {
		case err == nil:
			err = logMoveStep(ctx, st, message.MoveEnd, tableMove)
		case message.CodeOf(err) == message.OutOfMemory && !s.Move.Cancelled:
			full = message.Errorf(message.OutOfMemory, "cannot move keys of %s to company %s, which is full; they stay in company %s", name, s.Move.To, s.Move.From)
			if message.IsNodeFull(err) {
				full = message.Errorf(message.OutOfMemory, "cannot move keys of %s to company %s: %v", name, s.Move.To, err)
			}
			err = logMoveStep(ctx, st, message.MoveCancel, tableMove)
		}
		// Go round again: to see that the move has ended, to move the keys back after a cancellation, or to retry after Stale.
		if err != nil && message.CodeOf(err) != message.Stale {
			return err
		}
	}
}

// logMoveStep records the beginning, the end or the cancellation of a move in the directory.
func logMoveStep(ctx context.Context, st *Store, step uint64, tableMove message.TableMove) error {
	m := message.New(message.TABLEMOVE)
	m.Value = step
	m.Data = message.JSON(tableMove)
	return st.ChangeDirectory(ctx, m)
}

// RepairSlots makes the companies agree again on who owns the keys of a table or a namespace, after a recovery has rolled one of
// them back. It looks the name up in the cached directory, and calls [kv.Store.RepairPlacement].
func RepairSlots(ctx context.Context, st *Store, name string) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	s, err := st.FindAny(st.Directory(), name)
	if err != nil {
		return err
	}
	return st.RepairPlacement(ctx, s)
}
