package rebalance

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables/balance"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	planTimeout = 5 * time.Second
	// moveTimeout bounds one attempt, so that a move which waits for a lost company does not hold up the node's other
	// companies. The next attempt continues where it stopped.
	moveTimeout = time.Minute
	// keysPerBatch bounds how many keys are measured under the replica's lock, which blocks applying entries.
	keysPerBatch = 1000
)

// errIncomplete ends a review that must be repeated, although nothing has failed.
var errIncomplete = errors.New("some companies cannot take keys now")

// review continues an unfinished move out of r's company, or else plans and runs a new one. Its steps are:
//
//  1. Repair the tables after a recovery or a restore.
//  2. If a move out of the company is recorded, finish it. That ends the review, unless the move is stuck.
//  3. Decide from the company's own load whether a move may be needed.
//  4. Measure the other companies, and the slots of the tables that could move.
//  5. Ask package balance for a plan.
//  6. Record the move in the directory, and run it.
//
// x is what this leader remembers between reviews. blocked has the changes that wait for space, and is nil if there are none.
// again means that the review must be repeated even if nothing changes. If it is false and there is no error, no move can help,
// and visit gives the waiting changes their final answer.
func (s *Service) review(r *owner.Replica, x *schedule, blocked waiterSet) (again bool, err error) {
	d := s.host.Directory()
	if blocked != nil { // the review may end in refusing those changes, which a stale directory must not cause
		ctx, cancel := wait.Within(s.host.Context(), planTimeout)
		defer cancel()
		d, err = s.host.Heap().RPC.Decided(ctx) // a linearizable read
		if err != nil {
			return true, err
		}
	}
	if err := s.repair(d, r, x); err != nil {
		return true, err
	}

	// Continue an unfinished move. The review goes on to plan another only if this one is stuck: it fails, and the layout has not
	// changed for stuckAfter.
	movesOut := func(t message.Table) bool { return t.Move != nil && t.Move.From == r.ID }
	if i := slices.IndexFunc(d.Tables, movesOut); i >= 0 {
		t := &d.Tables[i]
		// A move is cancelled if its target has no space. The planner must then avoid that target (REBALANCE4), which finish
		// normally records in x.refused. An attempt that timed out after the cancellation has not done so.
		if t.Move.Cancelled && t.Move.To == x.target.Company {
			x.refused.add(time.Now(), x.target)
		}
		again, err = s.finish(r, x, t.Name, t.Move.To)
		if err == nil || time.Since(x.changed) < stuckAfter {
			return again, err
		}
		s.host.Log().Warn("a move of keys is stuck", "table", t.Name, "error", err)
		again = true // from here on, again means that a stuck move remains
	}

	// Decide whether a move is needed: the company is full or blocked, or has too large a share of some table (uneven).
	from, _, err := usage(d, r) // this company's load
	if err != nil {
		return true, err
	}
	from.Blocked = blocked != nil
	policy := balance.PolicyOf(d)
	uneven := func(t message.Table) bool { return policy.Uneven(&t, from) }
	urgent := from.Full() || from.Blocked
	if !urgent && !slices.ContainsFunc(d.Tables, uneven) {
		return again, nil
	}
	if layoutOf(d).moving > 0 && time.Since(x.changed) < stuckAfter { // wait for the move that is in progress (REBALANCE2)
		return true, nil
	}

	// Measure the other companies, and the tables that could move.
	others, complete, err := s.loads(s.host.Context(), d, r.ID, from.Blocked) // complete: no company was left out
	if err != nil {
		return true, err
	}
	// A move that is not urgent only spreads a table evenly (the share rule of package balance). That needs the loads of all
	// companies, and can wait for them.
	if !complete && !urgent {
		return true, nil
	}
	x.refused.mark(time.Now(), others)                // flags the companies that have recently refused a move
	x.measured.keepFor(time.Now(), layoutOf(d), from) // discards the cached sizes of the slots, unless they are still good
	demand := blocked.demand(d)                       // what the waiting changes would store, by table and slot
	var parts []balance.Part                          // this company's share of each table that may move
	for i := range d.Tables {
		t := &d.Tables[i]
		// Relievable says that the company is full enough, and another empty enough, for a move to help.
		mayMove := from.Blocked || balance.Relievable(from, others) || uneven(*t)
		if !mayMove {
			continue
		}
		if x.measured.bytes[t.ID] == nil {
			x.measured.bytes[t.ID], err = s.measure(r, t)
			if err != nil {
				return true, err
			}
		}
		parts = append(parts, balance.Part{Table: t, Bytes: x.measured.bytes[t.ID], Waiting: demand[t.ID]})
	}

	// Plan the move.
	m, ok := policy.Next(from, others, parts)
	if !ok { // no move helps now, but one may once a stuck move has ended, or all companies can take keys
		if again || !complete {
			return true, errIncomplete
		}
		return false, nil
	}

	// Record it in the directory, unless the plan is already out of date, and run it.
	ctx, cancel := wait.Within(s.host.Context(), planTimeout)
	defer cancel()
	current, err := s.host.Heap().RPC.Decided(ctx)
	if err != nil || layoutOf(current) != layoutOf(d) {
		return true, err
	}
	err = kv.BeginMove(ctx, s.host.Heap().Store, d, m.Table, m.Slots, m.To)
	if message.CodeOf(err) == message.Stale {
		return true, nil // another leader was first
	}
	if err != nil {
		return true, err
	}
	target := slices.IndexFunc(others, func(l balance.Load) bool { return l.Company == m.To })
	x.target = others[target] // needed if the target refuses the move
	return s.finish(r, x, m.Table.Name, m.To)
}

// repair makes the companies agree again on who owns the keys of the tables that have moved. It runs once in each leadership of a
// company that was recovered or restored (its generation is not 0). A recovery may have taken the company back to before a move,
// and a snapshot may have been taken between such a recovery and its repair.
func (s *Service) repair(d *message.Directory, r *owner.Replica, x *schedule) error {
	if c := d.Company(r.ID); x.repaired || c == nil || c.Generation == 0 {
		return nil
	}

	ctx, cancel := wait.Within(s.host.Context(), moveTimeout)
	defer cancel()
	for _, t := range d.Tables {
		if t.Moves == 0 || int(r.ID) >= t.Reach() { // it never moved, or cannot have keys in this company
			continue
		}
		if err := kv.RepairSlots(ctx, s.host.Heap().Store, t.Name); err != nil && message.CodeOf(err) != message.Missing {
			return err
		}
	}
	x.repaired = true
	return nil
}

// finish runs a table's move to its end. The changes that wait for space are proposed again as it proceeds, and all that remain
// when it ends. again is always true, because another move may be needed.
func (s *Service) finish(r *owner.Replica, x *schedule, table string, to message.CompanyID) (again bool, err error) {
	q := &s.queues[r.ID]
	q.moving.Store(true)                                              // makes AwaitSpace slow bulk writes down to the speed of the move
	defer s.release(q, func(*waiter) bool { return true }, s.propose) // proposes all remaining waiters
	defer q.moving.Store(false)

	ctx, cancel := wait.Within(s.host.Context(), moveTimeout)
	defer cancel()
	err = kv.FinishMove(ctx, s.host.Heap().Store, table)
	if message.CodeOf(err) == message.OutOfMemory && to == x.target.Company { // the target has refused it (REBALANCE4)
		x.refused.add(time.Now(), x.target)
	} else if err == nil && s.host.Directory().Settings.Packed {
		x.moved = time.Now() // for a short time, visit then checks often whether the next move is needed
	}
	return true, err
}

// loads returns how full the heap's companies are, other than except. It leaves out those that have no leader. It also leaves
// out those whose owners are changing, unless includeChanging is set. complete reports that it has left out none.
func (s *Service) loads(
	ctx context.Context,
	d *message.Directory,
	except message.CompanyID,
	includeChanging bool,
) (others []balance.Load, complete bool, err error) {
	ctx, cancel := wait.Within(ctx, planTimeout)
	defer cancel()
	all, err := s.host.Heap().Companies(ctx)
	for _, c := range all {
		if c.ID == 0 || c.ID == except || d.Company(c.ID) == nil {
			continue
		}
		if c.Leader != nil && (includeChanging || len(c.Moves) == 0) { // c.Moves are moves of replicas, and not of slots
			others = append(others, balance.Load{Company: c.ID, Stored: c.Stored, Capacity: c.Capacity, LargestFree: c.Room})
		}
	}
	complete = len(others) == len(d.Companies)-2 // all but the directory and except
	return others, complete, err
}

// measurement holds the sizes of a company's slots. In a full cluster every refused change causes a review, which must not scan
// all keys each time.
type measurement struct {
	at     time.Time           // when the measurement began
	layout layout              // of the directory at that time
	stored uint64              // the company's stored bytes at that time
	bytes  map[string][]uint64 // by table ID and slot
}

// keepFor prepares m for a review with the given layout and load. It keeps the sizes only if changes are waiting, and the sizes
// are recent, and the company has hardly changed.
func (m *measurement) keepFor(now time.Time, l layout, from balance.Load) {
	change := max(m.stored, from.Stored) - min(m.stored, from.Stored)
	hardlyChanged := l == m.layout && change <= from.Capacity/1000
	recent := now.Sub(m.at) <= fullInterval
	if from.Blocked && hardlyChanged && recent {
		return
	}
	*m = measurement{at: now, layout: l, stored: from.Stored, bytes: map[string][]uint64{}}
}

// measure adds up the sizes of a table's keys in a local replica, by slot.
func (s *Service) measure(r *owner.Replica, t *message.Table) ([]uint64, error) {
	bytes := make([]uint64, t.SlotCount())
	id, err := hex.DecodeString(t.ID)
	if err != nil { // no client can have stored anything
		return bytes, nil
	}

	layout := slots.LayoutOf(t)
	from, end := string(id), string(id)+"\xff" // the range of the table's keys
	for s.host.Context().Err() == nil {
		var rows []message.Row
		if err := service.View(r, func(c *company.Company) { rows = c.Keys(from, end, keysPerBatch) }); err != nil {
			return nil, err
		}
		for _, row := range rows {
			if slots.Placed(row.Key) { // other keys belong to no slot, and never move
				bytes[layout.Slot(row.Key)] += company.StoredSize(row.Key, row.Size)
			}
		}
		if len(rows) < keysPerBatch {
			break
		}
		from = string(rows[len(rows)-1].Key) + "\x00" // the smallest key after the last one
	}
	return bytes, nil
}
