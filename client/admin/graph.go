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
	// maxGraphAllocations bounds the allocations that are read for one picture. Of a larger heap each company shows its first ones, in
	// proportion to how many it has.
	maxGraphAllocations = 100_000
	// graphReaders is how many companies are read at once.
	graphReaders = 8
	// graphReadTimeout is how long the allocations of one company may take. The picture says where the reading ended.
	graphReadTimeout = 3 * time.Second
	// graphIdleFactor keeps a heap that changes all the time from being read all the time: between two readings there is this many
	// times what the last one took.
	graphIdleFactor = 9
	// electionSettleTime is how long after an election nodes are asked about it again.
	electionSettleTime = 5 * time.Second
)

// Graph draws the cluster as DOT, for Graphviz. what is "allocations", "cluster" or "elections"; "" means allocations. Equal
// states give equal bytes. It needs no majority: of a company that cannot be read, the picture says so.
func (ac AdminClient) Graph(ctx context.Context, what string) (string, error) {
	if err := scope.Refuse(ctx); err != nil {
		return "", err
	}
	r, err := ac.newRenderer(what)
	if err != nil {
		return "", err
	}
	s, err := ac.Picture(ctx)
	if err != nil {
		return "", err
	}
	return r.render(ctx, s)
}

// WatchGraph draws what Graph draws, and again whenever the drawing changes, until ctx ends; it returns the error of ctx, or that
// of show. Allocations are read again only where a company has changed.
func (ac AdminClient) WatchGraph(ctx context.Context, what string, show func(dot string) error) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	r, err := ac.newRenderer(what)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	last := ""
	err = ac.WatchPicture(ctx, func(s picture.State) {
		dot, err := r.render(ctx, s)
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

// renderer draws one kind of picture again and again.
type renderer struct {
	admin AdminClient
	kind  string

	rows     map[message.CompanyID]*cachedRow
	nextRead time.Time // when allocations may be read again

	tenures      []message.Tenure
	terms        map[message.CompanyID]uint64 // of which the tenures tell
	lastElection time.Time                    // when a term changed last
}

// cachedRow is what was read of a company, and of which state.
type cachedRow struct {
	*dotgen.Row
	applied uint64
	epoch   uint64 // of the directory whose names it has
}

func (ac AdminClient) newRenderer(what string) (*renderer, error) {
	switch what {
	case "":
		what = "allocations"
	case "allocations", "cluster", "elections":
	default:
		return nil, message.Errorf(message.InvalidArgument, "%s cannot be drawn; use allocations, cluster or elections", message.Quote(what))
	}
	return &renderer{admin: ac, kind: what, rows: map[message.CompanyID]*cachedRow{}, terms: map[message.CompanyID]uint64{}}, nil
}

// render draws a state.
func (r *renderer) render(ctx context.Context, s picture.State) (string, error) {
	switch r.kind {
	case "cluster":
		return dotgen.DrawCluster(s), nil
	case "elections":
		err := r.refreshElections(ctx, s)
		return dotgen.DrawElections(dotgen.Elections{State: s, Tenures: r.tenures}), err
	}
	if err := r.refreshAllocations(ctx, s); err != nil {
		return "", err
	}
	rows := map[message.CompanyID]*dotgen.Row{}
	for id, cached := range r.rows {
		rows[id] = cached.Row
	}
	return dotgen.DrawHeap(dotgen.Heap{State: s, Rows: rows, Names: r.admin.backend.Directory().Names}), nil
}

// refreshElections asks who led, as long as there may be news: nodes hear of an election one after another.
func (r *renderer) refreshElections(ctx context.Context, s picture.State) (err error) {
	for _, c := range s.Companies {
		if r.terms[c.ID] != c.Term {
			r.terms[c.ID], r.lastElection = c.Term, time.Now()
		}
	}
	if time.Since(r.lastElection) < electionSettleTime {
		r.tenures, err = r.admin.Elections(ctx)
	}
	return err
}

// refreshAllocations reads the allocations of the companies that have changed since the last time. It waits if the last time was just before.
func (r *renderer) refreshAllocations(ctx context.Context, s picture.State) error {
	r.admin.backend.ReportRuns(ctx)
	directory := r.admin.backend.Directory()
	var changed []picture.Company
	total := uint64(0)
	for _, c := range s.Companies {
		total += c.Allocations
		old := r.rows[c.ID]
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
	case <-time.After(time.Until(r.nextRead)):
	case <-ctx.Done():
		return ctx.Err()
	}
	begin := time.Now()
	defer func() { r.nextRead = time.Now().Add(graphIdleFactor * time.Since(begin)) }()
	var (
		mu sync.Mutex // guards d.rows
		wg sync.WaitGroup
	)
	slots := make(chan struct{}, graphReaders)
	for _, c := range changed {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(ctx, graphReadTimeout)
			defer cancel()
			if row, err := r.admin.readRow(ctx, c, directory.Names, allocationQuota(c.Allocations, total)); err == nil {
				mu.Lock()
				defer mu.Unlock()
				r.rows[c.ID] = &cachedRow{row, c.Applied, directory.Epoch}
			}
		})
	}
	wg.Wait()
	return ctx.Err()
}

// allocationQuota is how many of a company's allocations are read.
func allocationQuota(own, total uint64) int {
	if total <= maxGraphAllocations {
		return maxGraphAllocations
	}
	return int(float64(own)/float64(total)*maxGraphAllocations) + 1
}

// readRow reads a company's first allocations, page by page.
func (ac AdminClient) readRow(ctx context.Context, c picture.Company, names []message.Name, limit int) (*dotgen.Row, error) {
	row := dotgen.NewRow(names)
	for from, read := c.ID.Base(), 0; ; {
		page, next, err := ac.backend.ListAllocations(ctx, c.ID, from, limit-read)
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
