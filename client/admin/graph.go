package admin

import (
	"context"
	"sync"
	"time"

	"dmalloc/client/internal/scope"
	"dmalloc/dotgen"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

const (
	// maxGraphAllocations limits the allocations that are read for one graph. In a larger heap each company shows its first
	// allocations, in proportion to how many it has.
	maxGraphAllocations = 100_000
	// graphReaders is how many companies are read at once.
	graphReaders = 8
	// graphReadTimeout limits the reading of one company. The graph shows where the reading stopped.
	graphReadTimeout = 3 * time.Second
	// graphIdleFactor limits the load on a heap that changes constantly: after a read, the renderer idles this many times as
	// long as the read took.
	graphIdleFactor = 9
	// electionSettleTime is how long after an election the history is still refetched.
	electionSettleTime = 5 * time.Second
)

// Graph renders the cluster in Graphviz's DOT language. view is "allocations" (the default), "cluster" or "elections". Equal
// states give identical output. Graph needs no majority: the drawing marks the companies that could not be read.
func (ac AdminClient) Graph(ctx context.Context, view string) (string, error) {
	if err := scope.Refuse(ctx); err != nil {
		return "", err
	}
	r, err := ac.newRenderer(view)
	if err != nil {
		return "", err
	}
	s, err := ac.Picture(ctx)
	if err != nil {
		return "", err
	}
	return r.render(ctx, s)
}

// WatchGraph calls show with the output of Graph, and again whenever it changes. It rereads the allocations of changed
// companies only. It returns the error of ctx when that ends, or the first error of show.
func (ac AdminClient) WatchGraph(ctx context.Context, view string, show func(dot string) error) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	r, err := ac.newRenderer(view)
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

// renderer renders one kind of graph repeatedly, and caches what it has read.
type renderer struct {
	admin AdminClient
	kind  string

	rows     map[message.CompanyID]*cachedRow
	nextRead time.Time // when allocations may be read again

	tenures      []message.Tenure
	terms        map[message.CompanyID]uint64 // the last term seen of each company
	lastElection time.Time                    // when a term last changed
}

// cachedRow holds a company's allocations, and identifies the state that they were read from.
type cachedRow struct {
	*dotgen.Row
	applied uint64
	epoch   uint64 // epoch of the directory that supplied the names
}

func (ac AdminClient) newRenderer(view string) (*renderer, error) {
	switch view {
	case "":
		view = "allocations"
	case "allocations", "cluster", "elections":
	default:
		return nil, message.Errorf(message.InvalidArgument, "unknown graph %s: expected allocations, cluster or elections", message.Quote(view))
	}
	return &renderer{admin: ac, kind: view, rows: map[message.CompanyID]*cachedRow{}, terms: map[message.CompanyID]uint64{}}, nil
}

// render returns the graph of s.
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
	return dotgen.DrawHeap(dotgen.Heap{State: s, Rows: rows}), nil
}

// refreshElections refetches the election history for a while after each change of term, because nodes learn of an election
// at different times.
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

// refreshAllocations rereads the allocations of the companies that have changed. It first waits until nextRead.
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
		case c.State == health.Unavailable || c.Leader == nil: // keep the cached row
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
		mu sync.Mutex // guards r.rows
		wg sync.WaitGroup
	)
	slots := make(chan struct{}, graphReaders)
	for _, c := range changed {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(ctx, graphReadTimeout)
			defer cancel()
			if row, err := r.admin.readRow(ctx, c, allocationQuota(c.Allocations, total)); err == nil {
				mu.Lock()
				defer mu.Unlock()
				r.rows[c.ID] = &cachedRow{row, c.Applied, directory.Epoch}
			}
		})
	}
	wg.Wait()
	return ctx.Err()
}

// allocationQuota returns how many allocations to read from a company that has own of the heap's total.
func allocationQuota(own, total uint64) int {
	if total <= maxGraphAllocations {
		return maxGraphAllocations
	}
	return int(float64(own)/float64(total)*maxGraphAllocations) + 1
}

// readRow reads up to limit allocations of a company, page by page.
func (ac AdminClient) readRow(ctx context.Context, c picture.Company, limit int) (*dotgen.Row, error) {
	row := dotgen.NewRow(nil)
	for from, read := c.ID.Base(), 0; ; {
		page, next, err := ac.backend.ListAllocations(ctx, c.ID, from, limit-read)
		switch {
		case err != nil && read == 0:
			return nil, err
		case err != nil: // after a timeout or the leader's death, a partial row is still useful
			row.Partly = true
			return row, nil
		}
		addresses := make([]message.Addr, len(page))
		for i, a := range page {
			addresses[i] = a.Address
		}
		names, _ := ac.backend.NamesOf(ctx, addresses) // a drawing without them is still useful
		for _, a := range page {
			row.AddNamed(a, names[a.Address])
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
