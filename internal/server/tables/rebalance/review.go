package rebalance

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"time"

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

// These end a review that must be repeated, although nothing has failed.
var (
	errPaused     = errors.New("an old client is connected")
	errIncomplete = errors.New("some companies cannot take keys now")
)

// review continues the unfinished moves out of a company, or else plans and runs one. again means that it must be repeated even
// if nothing changes. blocked is nil unless changes wait for space.
func (s *Service) review(r *owner.Replica, x *schedule, blocked waiterSet) (again bool, err error) {
	defer func() { s.queues[r.ID].paused.Store(errors.Is(err, errPaused)) }()

	d := s.host.Directory()
	if blocked != nil { // a stale directory must not cause a refusal
		ctx, cancel := wait.Within(s.host.Context(), planTimeout)
		defer cancel()
		d, err = s.host.Heap().Decided(ctx)
		if err != nil {
			return true, err
		}
	}
	if err := s.repair(d, r, x); err != nil {
		return true, err
	}

	// Continue an unfinished move. Only one that is stuck lets the review go on.
	movesOut := func(t message.Table) bool { return t.Move != nil && t.Move.From == r.ID }
	if i := slices.IndexFunc(d.Tables, movesOut); i >= 0 {
		t := &d.Tables[i]
		if t.Move.Cancelled && t.Move.To == x.target.Company { // by an attempt that timed out
			x.refused.add(time.Now(), x.target)
		}
		again, err = s.finish(r, x, t.Name, t.Move.To)
		if err == nil || time.Since(x.changed) < stuckAfter {
			return again, err
		}
		s.host.Log().Warn("a move of keys is stuck", "table", t.Name, "error", err)
		again = true
	}

	// Decide whether a move is needed, and may begin now.
	from, _ := usage(d, r)
	from.Blocked = blocked != nil
	policy := balance.PolicyOf(d)
	uneven := func(t message.Table) bool { return policy.Uneven(&t, from) }
	urgent := from.Full() || from.Blocked
	if !urgent && !slices.ContainsFunc(d.Tables, uneven) {
		return again, nil
	}
	if layoutOf(d).moving > 0 && time.Since(x.changed) < stuckAfter { // REBALANCE2
		return true, nil
	}

	// Measure the other companies, and the tables that could move.
	others, complete, err := s.loads(s.host.Context(), d, r.ID, from.Blocked)
	if err != nil {
		return true, err
	}
	if !complete && !urgent { // the shares of a table are computed from all companies
		return true, nil
	}
	x.refused.mark(time.Now(), others)
	x.measured.keepFor(time.Now(), layoutOf(d), from)
	demand := blocked.demand(d)
	var parts []balance.Part
	for i := range d.Tables {
		t := &d.Tables[i]
		mayMove := from.Blocked || balance.Relievable(from, others) || uneven(*t)
		if !mayMove {
			continue
		}
		if x.measured.bytes[t.ID] == nil {
			x.measured.bytes[t.ID] = s.measure(r, t)
		}
		parts = append(parts, balance.Part{Table: t, Bytes: x.measured.bytes[t.ID], Waiting: demand[t.ID]})
	}

	// Plan the move.
	m, ok := policy.Next(from, others, parts)
	if !ok {
		if again || !complete {
			return true, errIncomplete
		}
		return false, nil
	}

	// Record it in the directory, unless the plan is already out of date, and run it.
	ctx, cancel := wait.Within(s.host.Context(), planTimeout)
	defer cancel()
	if err := s.checkClients(ctx); err != nil {
		return true, err
	}
	current, err := s.host.Heap().Decided(ctx)
	if err != nil || layoutOf(current) != layoutOf(d) {
		return true, err
	}
	err = s.host.Heap().BeginMove(ctx, d, m.Table, m.Slots, m.To)
	if message.CodeOf(err) == message.Stale {
		return true, nil // another leader was first
	}
	if err != nil {
		return true, err
	}
	target := slices.IndexFunc(others, func(l balance.Load) bool { return l.Company == m.To })
	x.target = others[target]
	return s.finish(r, x, m.Table.Name, m.To)
}

// repair reconciles the tables that have moved, once in each leadership of a recovered or restored company. A recovery may have
// taken it back to before a move, and a snapshot may have been taken between such a recovery and its repair.
func (s *Service) repair(d *message.Directory, r *owner.Replica, x *schedule) error {
	if c := d.Company(r.ID); x.repaired || c == nil || c.Generation == 0 {
		return nil
	}

	ctx, cancel := wait.Within(s.host.Context(), moveTimeout)
	defer cancel()
	for _, t := range d.Tables {
		if t.Moves == 0 || int(r.ID) >= t.Reach() {
			continue
		}
		if err := s.host.Heap().RepairTable(ctx, t.Name); err != nil && message.CodeOf(err) != message.Missing {
			return err
		}
	}
	x.repaired = true
	return nil
}

// checkClients returns errPaused if a client could not follow a move (REBALANCE5).
func (s *Service) checkClients(ctx context.Context) error {
	report, err := s.host.Heap().Status(ctx)
	if err == nil && len(report.OldClients) > 0 {
		s.paused.Add(1)
		return errPaused
	}
	return err
}

// finish runs a table's move to its end. The changes that wait for space are proposed again as it proceeds.
func (s *Service) finish(r *owner.Replica, x *schedule, table string, to message.CompanyID) (again bool, err error) {
	q := &s.queues[r.ID]
	q.moving.Store(true)
	defer s.release(q, func(*waiter) bool { return true }, s.propose)
	defer q.moving.Store(false)

	ctx, cancel := wait.Within(s.host.Context(), moveTimeout)
	defer cancel()
	err = s.host.Heap().FinishMove(ctx, table)
	if message.CodeOf(err) == message.OutOfMemory && to == x.target.Company {
		x.refused.add(time.Now(), x.target)
	} else if err == nil && s.host.Directory().Settings.Packed {
		x.moved = time.Now()
	}
	return true, err
}

// loads returns how full the heap's companies are, other than except. It leaves out those that have no leader. Unless changing is
// set, it also leaves out those whose owners are changing. complete reports that it has left out none.
func (s *Service) loads(
	ctx context.Context,
	d *message.Directory,
	except message.CompanyID,
	changing bool,
) (others []balance.Load, complete bool, err error) {
	ctx, cancel := wait.Within(ctx, planTimeout)
	defer cancel()
	all, err := s.host.Heap().Companies(ctx)
	for _, c := range all {
		if c.ID == 0 || c.ID == except || d.Company(c.ID) == nil {
			continue
		}
		if c.Leader != nil && (changing || len(c.Moves) == 0) {
			others = append(others, balance.Load{Company: c.ID, Stored: c.Stored, Capacity: c.Capacity, LargestFree: c.Room})
		}
	}
	complete = len(others) == len(d.Companies)-2 // all but the directory and except
	return others, complete, err
}

// measurement holds the sizes of a company's slots. In a full cluster every refused change causes a review, which must not scan
// all keys each time.
type measurement struct {
	at     time.Time
	layout layout
	stored uint64
	bytes  map[string][]uint64 // by table ID and slot
}

// keepFor forgets the sizes, unless changes are waiting and the company has hardly changed.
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
func (s *Service) measure(r *owner.Replica, t *message.Table) []uint64 {
	bytes := make([]uint64, t.SlotCount())
	id, err := hex.DecodeString(t.ID)
	if err != nil { // no client can have stored anything
		return bytes
	}

	layout := slots.LayoutOf(t)
	from, end := string(id), string(id)+"\xff"
	for s.host.Context().Err() == nil {
		var rows []message.Row
		service.View(r, func(c *company.Company) { rows = c.Keys(from, end, keysPerBatch) })
		for _, row := range rows {
			if slots.Placed(row.Key) {
				bytes[layout.Slot(row.Key)] += company.StoredSize(row.Key, row.Size)
			}
		}
		if len(rows) < keysPerBatch {
			break
		}
		from = string(rows[len(rows)-1].Key) + "\x00" // the smallest key after the last one
	}
	return bytes
}
