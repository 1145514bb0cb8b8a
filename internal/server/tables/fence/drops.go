package fence

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// dropInterval is the time between two searches for unfinished drops. A client has at least that long to finish its own.
const dropInterval = 2 * time.Second

// Service returns the callbacks that the node must call.
func (g *Guard) Service() service.Service {
	return service.Service{Name: "fence", Run: g.finishDrops, Handlers: map[message.Op]service.Handler{message.TABLEDROP: g.handleDrop}}
}

// finishDrops keeps FENCE6 and FENCE7. The search reads only local replicas, so it wakes no idle company.
func (g *Guard) finishDrops() {
	ctx := wait.WithStepTimeout(g.host.Context(), service.QueryTimeout)
	for marked := []string(nil); wait.Sleep(ctx, coalesce.Until(dropInterval)); {
		c, replicas, before := g.tables(), g.host.Replicas(), marked
		marked = nil
		for id, t := range c.byID {
			if !slices.ContainsFunc(replicas, func(r *owner.Replica) bool {
				return r.Leads() && c.current(r) && dropped(r, id) // a marker from before a restore says nothing about the restored table
			}) {
				continue
			}
			if marked = append(marked, id); slices.Contains(before, id) {
				if err := g.host.Heap().FinishDrop(ctx, c.Directory, t); err != nil && ctx.Err() == nil {
					g.host.Log().Warn("failed to finish a drop", "table", t.Name, "error", err)
				}
			}
		}
		for _, r := range replicas {
			if r.Generation > 0 && r.Leads() {
				g.sweep(ctx, r)
			}
		}
	}
}

// handleDrop serves TABLEDROP.
func (g *Guard) handleDrop(m *message.Message, reply service.Reply) {
	var q message.TableDrop
	d, valid := g.host.Directory(), json.Unmarshal(m.Data, &q) == nil
	if d.Format() < message.DropGenerationsFormat && // later, the directory checks this itself
		valid && q.Generations != nil && *q.Generations < d.Generations() {
		a := m.Answer(message.Stale, "a company was restored or recovered during the drop")
		a.Index = d.Epoch // tells the client that the refusal is final
		reply(a)
		return
	}
	drop, received := *m, g.stalls.Now()
	submit := func(refusal *message.Message) {
		if refusal != nil {
			reply(refusal)
			return
		}
		g.host.Submit(&drop, func(a *message.Message) {
			if a.Status == message.Missing { // a node was faster, which an older client would report as a failure
				a = m.Answer(message.Done, "")
				a.Token = m.Token
			}
			reply(a)
		})
	}
	if d.Format() < message.VersionFloorFormat {
		submit(nil)
		return
	}
	g.host.Slow(m, submit, service.QueryTimeout, func(ctx context.Context) (_ *message.Message, err error) {
		if drop.Length, err = g.newestVersion(ctx, &q.Table); err != nil { // a released client would not supply the version floor
			return nil, message.Errorf(message.Unavailable, "cannot finish dropping %s, because its latest versions cannot be read: %v", q.Name, err)
		}
		return g.host.RejectLate(m, received), nil
	})
}

// newestVersion returns the highest version that the companies of a table have issued, or 0 if it no longer exists.
func (g *Guard) newestVersion(ctx context.Context, table *message.Table) (_ uint64, err error) {
	d := g.host.Directory()
	if t := d.Table(table.Name); t == nil || t.ID != table.ID || !t.SamePlacement(table) { // the directory refuses an outdated placement
		d, err = g.freshDirectory(ctx)
	}
	if err != nil || d.Table(table.Name) == nil || d.Table(table.Name).ID != table.ID {
		return 0, err
	}
	newest := make([]uint64, d.Table(table.Name).Reach())
	err = wait.Each(d.Companies[1:len(newest)], func(c message.Company) error {
		m := message.New(message.REFRESH)
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: slots.MarkerOf(table)})
		a, err := g.host.Heap().Forward(ctx, c.ID, m)
		if err != nil {
			return err
		}
		newest[c.ID] = a.RefreshReply().Newest
		return a.Err()
	})
	return slices.Max(newest), err
}
