package fence

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Dropping a table, and switching a namespace to another pager, each take several steps: the client changes the directory, and a
// marker in every company. While such work is unfinished, some marker disagrees with the directory. The client may be slow or
// dead, or a restore or recovery may have brought back a state in between. Leaders look for such markers, and finish the work.

const (
	// searchInterval is the time between two searches for unfinished work. A client has at least that long to finish its own.
	searchInterval = 2 * time.Second
	// maxFinishing is how many pieces of work a node finishes at once. One that waits for a failed company must not delay the others.
	maxFinishing = 16
)

// unfinished identifies a piece of work.
type unfinished struct {
	kind    workKind
	table   string            // the binary ID
	company message.CompanyID // 0 if the work covers all companies
}

type workKind string

const (
	dropWork   workKind = "drop"            // FENCE6
	switchWork workKind = "switch of pager" // FENCE8
)

// finishAbandoned finishes the work that two successive searches have found, and deletes orphans (FENCE7).
func (g *Guard) finishAbandoned() {
	ctx := wait.WithStepTimeout(g.host.Context(), service.QueryTimeout)
	var workers sync.WaitGroup
	defer workers.Wait()
	workers.Go(g.sweepChunks)

	var suspected map[unfinished]bool // the result of the previous search
	running := map[unfinished]bool{}
	ended := make(chan unfinished, maxFinishing)
	for wait.Sleep(ctx, coalesce.Until(searchInterval)) {
		for len(ended) > 0 {
			delete(running, <-ended)
		}

		c := g.tables()
		before := suspected
		suspected = g.search(c)
		for work := range suspected {
			if before[work] && !running[work] && len(running) < maxFinishing {
				running[work] = true
				workers.Go(func() {
					g.finish(ctx, c, work)
					ended <- work
				})
			}
		}

		// Only a company that was recovered or restored can have keys of tables that no longer exist (orphans).
		for _, r := range g.host.Replicas() {
			if r.Generation > 0 && r.Leads() {
				g.sweep(ctx, r)
			}
		}
	}
}

// search returns the unfinished work that the companies led by this node show. It reads only local replicas, so it wakes no idle company.
func (g *Guard) search(c *catalog) map[unfinished]bool {
	found := map[unfinished]bool{}
	for _, r := range g.host.Replicas() {
		if r.ID == 0 || !r.Leads() || !c.current(r) { // a marker from before a restore says nothing about the restored table
			continue
		}
		for id, t := range c.byID {
			marker, err := markerOf(r, id)
			if err != nil {
				break
			}
			readOnly := marker == slots.MarkerReadOnly
			mayHaveKeys := int(r.ID) < t.Reach()
			switch {
			case marker == slots.MarkerDropped:
				found[unfinished{kind: dropWork, table: id}] = true
			case mayHaveKeys && readOnly != slots.HasMarkers(t.Pager): // HasMarkers: this pager requires a read-only marker
				found[unfinished{kind: switchWork, table: id, company: r.ID}] = true
			}
		}
	}
	return found
}

// finish makes one attempt at a piece of work, with the code that the client runs.
func (g *Guard) finish(ctx context.Context, c *catalog, work unfinished) {
	t := c.byID[work.table]
	var err error
	switch work.kind {
	case dropWork:
		err = g.host.Heap().Store.FinishDrop(ctx, c.Directory, t.Name, t.ID, c.Directory.Fence())
	case switchWork:
		err = g.host.Heap().Store.FinishSwitchIn(multistep.At(ctx, c.Directory), c.Directory, t.Name, work.company)
	}
	if err != nil && ctx.Err() == nil {
		g.host.Log().Warn("failed to finish a "+string(work.kind), "table", t.Name, "error", err)
	}
}

// markerOf returns the type of a table's marker in a local replica, or 0 if there is none.
func markerOf(r *owner.Replica, id string) (kind uint64, err error) {
	err = service.View(r, func(c *company.Company) {
		if marker, found := c.KeyTree().Find(slots.MarkerKey(id)); found {
			kind = uint64(marker.Kind)
		}
	})
	return kind, err
}
