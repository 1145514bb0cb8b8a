package admin

import (
	"context"
	"sync"
	"time"

	"dmalloc/client/internal/scope"
	"dmalloc/dotgen"
	"dmalloc/internal/core/health"
	"dmalloc/internal/core/picture"
	"dmalloc/message"
)

const (
	// graphLimit bounds the allocations that are read for one picture. Of a larger heap each company shows its first ones, in
	// proportion to how many it has.
	graphLimit = 100_000
	// graphReaders is how many companies are read at once.
	graphReaders = 8
	// graphRead is how long the allocations of one company may take. The picture says where the reading ended.
	graphRead = 3 * time.Second
	// graphShare keeps a heap that changes all the time from being read all the time: between two readings there is this many
	// times what the last one took.
	graphShare = 9
	// hearsay is how long after an election nodes are asked about it again.
	hearsay = 5 * time.Second
)

// Graph draws the cluster as DOT, for Graphviz. what is "allocations", "cluster" or "elections"; "" means allocations. Equal
// states give equal bytes. It needs no majority: of a company that cannot be read, the picture says so.
func (h AdminClient) Graph(ctx context.Context, what string) (string, error) {
	if err := scope.Refuse(ctx); err != nil {
		return "", err
	}
	d, err := h.drawer(what)
	if err != nil {
		return "", err
	}
	s, err := h.Picture(ctx)
	if err != nil {
		return "", err
	}
	return d.draw(ctx, s)
}

// WatchGraph draws what Graph draws, and again whenever the drawing changes, until ctx ends; it returns the error of ctx, or that
// of show. Allocations are read again only where a company has changed.
func (h AdminClient) WatchGraph(ctx context.Context, what string, show func(dot string) error) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	d, err := h.drawer(what)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	last := ""
	err = h.WatchPicture(ctx, func(s picture.State) {
		dot, err := d.draw(ctx, s)
		if err == nil && dot != last {
			last, err = dot, show(dot)
			if err != nil {
				cancel(err)
			}
		}
	})
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// drawer draws one kind of picture again and again.
type drawer struct {
	h    AdminClient
	what string

	rows map[message.CompanyID]*readRow
	next time.Time // when allocations may be read again

	tenures []message.Tenure
	terms   map[message.CompanyID]uint64 // of which the tenures tell
	news    time.Time                    // when a term changed last
}

// readRow is what was read of a company, and of which state.
type readRow struct {
	*dotgen.Row
	applied uint64
	epoch   uint64 // of the directory whose names it has
}

func (h AdminClient) drawer(what string) (*drawer, error) {
	switch what {
	case "":
		what = "allocations"
	case "allocations", "cluster", "elections":
	default:
		return nil, message.Errorf(message.InvalidArgument, "%s cannot be drawn; use allocations, cluster or elections", message.Quote(what))
	}
	return &drawer{h: h, what: what, rows: map[message.CompanyID]*readRow{}, terms: map[message.CompanyID]uint64{}}, nil
}

// draw draws a state.
func (d *drawer) draw(ctx context.Context, s picture.State) (string, error) {
	switch d.what {
	case "cluster":
		return dotgen.DrawCluster(s), nil
	case "elections":
		err := d.hear(ctx, s)
		return dotgen.DrawElections(dotgen.Elections{State: s, Tenures: d.tenures}), err
	}
	if err := d.read(ctx, s); err != nil {
		return "", err
	}
	rows := map[message.CompanyID]*dotgen.Row{}
	for id, r := range d.rows {
		rows[id] = r.Row
	}
	return dotgen.DrawHeap(dotgen.Heap{State: s, Rows: rows, Names: d.h.backend.Directory().Names}), nil
}

// hear asks who led, as long as there may be news: nodes hear of an election one after another.
func (d *drawer) hear(ctx context.Context, s picture.State) (err error) {
	for _, c := range s.Companies {
		if d.terms[c.ID] != c.Term {
			d.terms[c.ID], d.news = c.Term, time.Now()
		}
	}
	if time.Since(d.news) < hearsay {
		d.tenures, err = d.h.Elections(ctx)
	}
	return err
}

// read reads the allocations of the companies that have changed since the last time. It waits if the last time was just before.
func (d *drawer) read(ctx context.Context, s picture.State) error {
	d.h.backend.ReportRuns(ctx)
	directory := d.h.backend.Directory()
	var changed []picture.Company
	total := uint64(0)
	for _, c := range s.Companies {
		total += c.Allocations
		old := d.rows[c.ID]
		switch {
		case c.ID == 0:
		case c.State == health.Unavailable || c.Leader == nil: // what was read before is still there
		case old == nil || old.applied != c.Applied || old.epoch != directory.Epoch:
			changed = append(changed, c)
		}
	}
	if len(changed) == 0 {
		return nil
	}
	select {
	case <-time.After(time.Until(d.next)):
	case <-ctx.Done():
		return ctx.Err()
	}
	begin := time.Now()
	defer func() { d.next = time.Now().Add(graphShare * time.Since(begin)) }()
	var (
		mu sync.Mutex // guards d.rows
		wg sync.WaitGroup
	)
	slots := make(chan struct{}, graphReaders)
	for _, c := range changed {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(ctx, graphRead)
			defer cancel()
			if row, err := d.h.row(ctx, c, directory.Names, share(c.Allocations, total)); err == nil {
				mu.Lock()
				defer mu.Unlock()
				d.rows[c.ID] = &readRow{row, c.Applied, directory.Epoch}
			}
		})
	}
	wg.Wait()
	return ctx.Err()
}

// share is how many of a company's allocations are read.
func share(own, total uint64) int {
	if total <= graphLimit {
		return graphLimit
	}
	return int(float64(own)/float64(total)*graphLimit) + 1
}

// row reads a company's first allocations, page by page.
func (h AdminClient) row(ctx context.Context, c picture.Company, names []message.Name, limit int) (*dotgen.Row, error) {
	row := dotgen.NewRow(names)
	for from, read := c.ID.Base(), 0; ; {
		page, next, err := h.backend.ListAllocations(ctx, c.ID, from, limit-read)
		switch {
		case err != nil && read == 0:
			return nil, err
		case err != nil: // time is up, or the leader has died: what was read is still worth showing
			row.Partly = true
			return row, nil
		}
		for _, a := range page {
			row.Add(a)
		}
		read += len(page)
		if next == 0 {
			return row, nil
		}
		if from = next; read >= limit {
			row.Partly = true
			return row, nil
		}
	}
}
