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

// handleDrop serves TABLEDROP, which removes a table from the directory. Before it submits the request, it does two things:
//
//   - It refuses a drop that began before a restore or a recovery. Newer data formats leave that check to the directory.
//   - It adds the highest version that the table's companies have issued, in the field Length. The directory keeps that number as
//     the version floor, so that a later table does not issue the same versions. Older data formats have no such floor.
func (g *Guard) handleDrop(m *message.Message, reply service.Reply) {
	var q message.TableDrop
	d := g.host.Directory()
	valid := json.Unmarshal(m.Data, &q) == nil
	directoryChecks := d.Format() >= message.DropGenerationsFormat
	// Generations is the sum of all companies' generations, so every restore and recovery raises it.
	outdated := valid && q.Generations != nil && *q.Generations < d.Generations()
	if outdated && !directoryChecks {
		a := m.Answer(message.Stale, "a company was restored or recovered during the drop")
		a.Index = d.Epoch // tells the client that the refusal is final
		reply(a)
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
			if a.Status == message.Missing { // a node has finished the drop first, which an older client would report as a failure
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

	// A client of an earlier release would not supply the version floor, so the node looks it up. Slow passes the function's
	// result to submit. That result is nil, unless the lookup has failed or this process was paused in the meantime.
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
		a, err := g.host.Heap().Forward(ctx, c.ID, m)
		if err != nil {
			return err
		}
		newest[c.ID] = a.RefreshReply().Newest
		return a.Err()
	})
	return slices.Max(newest), err
}
