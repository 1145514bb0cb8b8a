package rebalance

import (
	"context"
	"encoding/json"
	"time"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/tables/balance"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// startTimeout bounds how long the creation of a table waits for its first move, which has no keys to transfer.
const startTimeout = 3 * time.Second

// AddTable serves TABLEADD. A packed table begins in only the companies that are in use, and spreads as it grows. If it begins
// in company 1 alone, and that company is low on space, AddTable moves the table's slots to another one before it replies.
func (s *Service) AddTable(m *message.Message, reply service.Reply) {
	var t message.Table
	d := s.host.Directory()
	r := s.host.Replica(1)
	// The client asks for a packed table with a special value in place of the number of companies.
	err := json.Unmarshal(m.Data, &t)
	_, packed := directory.PackingOf(d, t)
	if err != nil || !packed || r == nil {
		s.host.Submit(m, reply)
		return
	}

	first, _, err := usage(d, r) // the load of company 1
	if err != nil {
		s.host.Submit(m, reply)
		return
	}
	s.host.Submit(m, func(a *message.Message) {
		if a.Status != message.Done || first.HasAmpleSpace() {
			reply(a)
			return
		}
		started := s.host.Go(func() {
			ctx, cancel := wait.Within(s.host.Context(), startTimeout)
			defer cancel()
			err := s.startElsewhere(ctx, t, first)
			for message.CodeOf(err) == message.Stale && ctx.Err() == nil { // another move began first
				err = s.startElsewhere(ctx, t, first)
			}
			if err != nil { // the table works where it is, and can still move later
				s.host.Log().Warn("failed to move a new table", "table", t.Name, "error", err)
			}
			reply(a)
		})
		if !started {
			reply(a)
		}
	})
}

// startElsewhere moves all slots of a new table out of its first company.
func (s *Service) startElsewhere(ctx context.Context, created message.Table, first balance.Load) error {
	d, err := s.host.Heap().RPC.Decided(ctx) // a linearizable read of the directory
	if err != nil {
		return err
	}
	t := d.Table(created.Name)
	// Leave the table alone unless it is new and packed. With another ID, the request has changed an existing table. Companies
	// counts the directory too, so 2 means that the table is in company 1 only. One move may have been begun by this function.
	if t == nil || t.ID != created.ID || t.Companies != 2 || t.Moves > 1 {
		return nil
	}

	if t.Moves == 0 { // otherwise a duplicate of the request has begun the move already
		others, _, err := s.loads(ctx, d, first.Company, false) // false: omit the companies whose owners are changing
		to, ok := balance.Start(first, others)                  // chooses the target, if any is better
		if err != nil || !ok {
			return err
		}
		if err := kv.BeginMove(ctx, s.host.Heap().Store, d, t, t.SlotsOf(first.Company), to); err != nil {
			return err
		}
	}
	return kv.FinishMove(ctx, s.host.Heap().Store, t.Name)
}
