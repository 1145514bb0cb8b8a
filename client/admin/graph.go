package admin

import (
	"context"
	"time"

	"dmalloc/dotgen"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

const (
	// liveGraphTimeout is how long a live graph waits for reads before it is drawn without them, so that an unreachable node
	// cannot delay the report of its own failure.
	liveGraphTimeout = 250 * time.Millisecond
	// electionSettleTime is how long after an election the history is still refetched.
	electionSettleTime = 5 * time.Second
)

// Graph renders the cluster in Graphviz's DOT language. view is "allocations" (the default), "cluster" or "elections". Equal
// states give identical output. Graph needs no majority: the drawing marks what is out of date or unknown. The
// allocations graph of a small heap contains the first bytes of its blocks.
func (ac AdminClient) Graph(ctx context.Context, view string) (string, error) {
	if err := scope.Refuse(ctx); err != nil {
		return "", err
	}
	r, err := ac.newRenderer(view, mapTimeout)
	if err != nil {
		return "", err
	}
	s, err := ac.Picture(ctx)
	if err != nil {
		return "", err
	}

	// The renderer reads in the background. On return, cancel those reads and then wait for them.
	defer r.maps.tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return r.render(ctx, s)
}

// WatchGraph calls show with the output of Graph, and again whenever it changes. It rereads the allocations of changed
// companies only. It returns the error of ctx when that ends, or the first error of show.
func (ac AdminClient) WatchGraph(ctx context.Context, view string, show func(dot string) error) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	r, err := ac.newRenderer(view, liveGraphTimeout)
	if err != nil {
		return err
	}
	defer r.maps.tasks.Wait() // for the renderer's background reads, after cancel has stopped them
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	last := ""
	err = ac.WatchPicture(ctx, func(s picture.State) {
		dot, err := r.render(ctx, s)
		if err != nil || dot == last { // render fails only when ctx has ended, which also ends WatchPicture
			return
		}
		last = dot
		if err := show(dot); err != nil {
			cancel(err)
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
	kind  string // "allocations", "cluster" or "elections"

	maps *mapReader // for the allocations graph

	// For the elections graph.
	tenures      []message.Tenure
	terms        map[message.CompanyID]uint64 // the last term seen of each company; 0 while it has no leader
	lastElection time.Time                    // when a term last changed
}

// newRenderer returns a renderer of the given view, which waits up to readWait for the companies' maps each time it renders.
func (ac AdminClient) newRenderer(view string, readWait time.Duration) (*renderer, error) {
	switch view {
	case "":
		view = "allocations"
	case "allocations", "cluster", "elections":
	default:
		return nil, message.Errorf(message.InvalidArgument,
			"unknown graph %s: expected allocations, cluster or elections", message.Quote(view))
	}
	return &renderer{
		admin: ac,
		kind:  view,
		maps:  newMapReader(ac, readWait),
		terms: map[message.CompanyID]uint64{},
	}, nil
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

	heap := dotgen.Heap{State: s, Maps: r.maps.refresh(ctx, s)} // refresh rereads the maps of the companies that have changed
	for _, n := range r.admin.rpc.Directory().Names {
		if n.Tag == 0 { // a name from data format 5, which only the directory stores; the companies' maps have the others
			heap.Names = append(heap.Names, n)
		}
	}
	return dotgen.DrawHeap(heap), ctx.Err()
}

// refreshElections refetches the election history for a while after each change of leadership, because nodes learn of it
// at different times.
func (r *renderer) refreshElections(ctx context.Context, s picture.State) (err error) {
	for _, c := range s.Companies {
		if c.Leader == nil { // record term 0, so that a leader that is lost and returns within one term counts as a change
			c.Term = 0
		}
		if term, seen := r.terms[c.ID]; !seen || term != c.Term {
			r.terms[c.ID] = c.Term
			r.lastElection = time.Now()
		}
	}
	if time.Since(r.lastElection) < electionSettleTime {
		r.tenures, err = r.admin.Elections(ctx)
	}
	return err
}
