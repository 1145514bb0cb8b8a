package rebalance

import (
	"context"
	"encoding/hex"
	"slices"
	"time"

	"dmalloc/internal/core/balance"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/slots"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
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

// review continues the unfinished moves out of a company, or else plans and runs one. again means that it must be repeated even
// if nothing changes.
func (s *Service) review(r *owner.Replica, x *schedule) (again bool, err error) {
	d := s.host.Directory()
	if err := s.repair(d, r, x); err != nil {
		return true, err
	}
	if i := slices.IndexFunc(d.Tables, func(t message.Table) bool { return t.Move != nil && t.Move.From == r.ID }); i >= 0 {
		if move := d.Tables[i].Move; move.Cancelled && move.To == x.target.Company { // by an attempt that timed out
			x.refused.add(time.Now(), x.target)
		}
		if again, err = s.finish(x, d.Tables[i].Name, d.Tables[i].Move.To); err == nil || time.Since(x.changed) < stuckAfter {
			return again, err
		}
		s.host.Log().Warn("a move of keys is stuck", "table", d.Tables[i].Name, "error", err)
		again = true
	}
	from, _ := usage(d, r)
	if !from.Full() && (from.Stored < from.Large() || !slices.ContainsFunc(d.Tables, uneven(d, r.ID))) {
		return again, nil
	}
	if layoutOf(d).moving > 0 && time.Since(x.changed) < stuckAfter { // REBALANCE2
		return true, nil
	}
	others, complete, err := s.loads(d, r.ID)
	if err != nil || !complete && !from.Full() { // the shares of a table are computed from all companies
		return true, err
	}
	x.refused.mark(time.Now(), others)
	var parts []balance.Part
	for i := range d.Tables {
		if t := &d.Tables[i]; balance.Relievable(from, others) || uneven(d, r.ID)(*t) {
			parts = append(parts, s.measure(r, t))
		}
	}
	m, ok := balance.Next(from, others, parts)
	if !ok {
		return again || !complete, nil
	}
	ctx, cancel := context.WithTimeout(s.host.Context(), planTimeout)
	defer cancel()
	if report, err := s.host.Heap().Status(ctx); err != nil {
		return true, err
	} else if len(report.OldClients) > 0 { // REBALANCE5
		s.paused.Add(1)
		return true, nil
	}
	if now, err := s.host.Heap().Decided(ctx); err != nil || layoutOf(now) != layoutOf(d) {
		return true, err
	}
	if err := s.host.Heap().BeginMove(ctx, d, m.Table, m.Slots, m.To); message.CodeOf(err) == message.Stale {
		return true, nil // another leader was first
	} else if err != nil {
		return true, err
	}
	x.target = others[slices.IndexFunc(others, func(l balance.Load) bool { return l.Company == m.To })]
	return s.finish(x, m.Table.Name, m.To)
}

// repair reconciles the tables that have moved, once in each leadership of a recovered or restored company. A recovery may have
// taken it back to before a move, and a snapshot may have been taken between such a recovery and its repair.
func (s *Service) repair(d *message.Directory, r *owner.Replica, x *schedule) error {
	if c := d.Company(r.ID); x.repaired || c == nil || c.Generation == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.host.Context(), moveTimeout)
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

func uneven(d *message.Directory, from message.CompanyID) func(message.Table) bool {
	return func(t message.Table) bool { return balance.Uneven(&t, from, len(d.Companies)-1) }
}

// finish runs a table's move to its end.
func (s *Service) finish(x *schedule, table string, to message.CompanyID) (again bool, err error) {
	ctx, cancel := context.WithTimeout(s.host.Context(), moveTimeout)
	defer cancel()
	if err = s.host.Heap().FinishMove(ctx, table); message.CodeOf(err) == message.OutOfMemory && to == x.target.Company {
		x.refused.add(time.Now(), x.target)
	}
	return true, err
}

// loads returns how full the other companies are. It leaves out those that have no leader or are changing their owners, and
// complete is then false.
func (s *Service) loads(d *message.Directory, except message.CompanyID) (others []balance.Load, complete bool, err error) {
	ctx, cancel := context.WithTimeout(s.host.Context(), planTimeout)
	defer cancel()
	all, err := s.host.Heap().Companies(ctx)
	for _, c := range all {
		if c.ID != 0 && c.ID != except && d.Company(c.ID) != nil && c.Leader != nil && len(c.Moves) == 0 {
			others = append(others, balance.Load{Company: c.ID, Stored: c.Stored, Capacity: c.Capacity})
		}
	}
	return others, len(others) == len(d.Companies)-2, err
}

// measure adds up the sizes of a table's keys in a local replica, by slot.
func (s *Service) measure(r *owner.Replica, t *message.Table) balance.Part {
	p := balance.Part{Table: t, Bytes: make([]uint64, t.SlotCount())}
	id, err := hex.DecodeString(t.ID)
	if err != nil { // no client can have stored anything
		return p
	}
	layout := slots.LayoutOf(t)
	for from, end := string(id), string(id)+"\xff"; s.host.Context().Err() == nil; {
		var rows []message.Row
		service.View(r, func(c *company.Company) { rows = c.Keys(from, end, keysPerBatch) })
		for _, row := range rows {
			if slots.Placed(row.Key) {
				p.Bytes[layout.Slot(row.Key)] += company.StoredSize(row.Key, row.Size)
			}
		}
		if len(rows) < keysPerBatch {
			break
		}
		from = string(rows[len(rows)-1].Key) + "\x00"
	}
	return p
}
