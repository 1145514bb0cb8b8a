package rebalance

import (
	"context"
	"encoding/json"
	"time"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/tables/balance"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// startTimeout bounds how long the creation of a table waits for its first move, which has no keys to transfer.
const startTimeout = 3 * time.Second

// AddTable serves TABLEADD. A packed table is created in company 1. If that is low on space, its slots move before the reply.
func (s *Service) AddTable(m *message.Message, reply service.Reply) {
	var t message.Table
	d := s.host.Directory()
	r := s.host.Replica(1)
	packed := json.Unmarshal(m.Data, &t) == nil && t.Companies == message.PackTable
	if !packed || !directory.CanPack(d) || r == nil {
		s.host.Submit(m, reply)
		return
	}

	first, _ := usage(d, r)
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
	d, err := s.host.Heap().Decided(ctx)
	if err != nil {
		return err
	}
	t := d.Table(created.Name)
	if t == nil || t.ID != created.ID || t.Companies != 2 || t.Moves > 1 { // with another ID, the request has changed an existing table
		return nil
	}

	if t.Moves == 0 { // otherwise this is a duplicate of the request
		others, _, err := s.loads(ctx, d, first.Company, false)
		to, ok := balance.Start(first, others)
		if err != nil || !ok {
			return err
		}
		if err := s.checkClients(ctx); err != nil {
			return err
		}
		if err := s.host.Heap().BeginMove(ctx, d, t, t.SlotsOf(first.Company), to); err != nil {
			return err
		}
	}
	return s.host.Heap().FinishMove(ctx, t.Name)
}
