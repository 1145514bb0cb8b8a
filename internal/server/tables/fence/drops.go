package fence

import (
	"context"
	"encoding/json"
	"slices"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// handleDrop serves TABLEDROP, which removes a table from the directory. It adds the highest version that the table's companies
// have issued, in the field Length. The directory keeps that number as the version floor, so that a later table does not issue
// the same versions.
func (g *Guard) handleDrop(m *message.Message, reply service.Reply) {
	var q message.TableDrop
	if json.Unmarshal(m.Data, &q) != nil {
		g.host.Submit(m, reply) // the directory refuses invalid data
		return
	}

	drop := *m // a copy, whose Length is set below
	received := g.stalls.Now()

	// submit sends the drop to the directory, unless it is given a refusal to pass on.
	submit := func(refusal *message.Message) {
		if refusal != nil {
			reply(refusal)
			return
		}
		g.host.Submit(&drop, func(a *message.Message) {
			if a.Status == message.Missing { // a node has finished the drop first (FENCE6), so the client has what it asked for
				a = m.Answer(message.Done, "")
				a.Token = m.Token
			}
			reply(a)
		})
	}

	// Slow passes the function's result to submit. That result is nil, unless the lookup has failed or this process was paused in
	// the meantime.
	g.host.Slow(m, submit, service.QueryTimeout, func(ctx context.Context) (_ *message.Message, err error) {
		drop.Length, err = g.newestVersion(ctx, &q.Table)
		if err != nil {
			return nil, message.Errorf(message.Unavailable, "cannot finish dropping %s, because its latest versions cannot be read: %v", q.Name, err)
		}
		return g.host.RejectLate(m, received), nil
	})
}

// newestVersion returns the highest version that the companies of a table have issued, or 0 if it no longer exists.
func (g *Guard) newestVersion(ctx context.Context, table *message.Table) (_ uint64, err error) {
	d := g.host.Directory()
	// If the node's copy of the directory disagrees with the client's definition, the copy may be the outdated one.
	if t := d.Table(table.Name); t == nil || t.ID != table.ID || !t.SamePlacement(table) {
		d, err = g.freshDirectory(ctx)
	}
	if err != nil || d.Table(table.Name) == nil || d.Table(table.Name).ID != table.ID {
		return 0, err
	}

	// Ask each company that may hold keys of the table; their IDs are 1 to Reach()-1. Every reply to a REFRESH has the company's
	// newest version, so the request checks just one key, the table's marker.
	newest := make([]uint64, d.Table(table.Name).Reach())
	err = wait.Each(d.Companies[1:len(newest)], func(c message.Company) error {
		m := message.New(message.REFRESH)
		m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKey, Key: slots.MarkerOf(table)})
		a, err := g.host.Heap().RPC.Forward(ctx, c.ID, m)
		if err != nil {
			return err
		}
		newest[c.ID] = a.RefreshReply().Newest
		return a.Err()
	})
	return slices.Max(newest), err
}
