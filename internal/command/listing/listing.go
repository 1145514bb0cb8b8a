package listing

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"dmalloc/message"
)

// Gaps says how a result falls short of the whole, current state. Each list is sorted.
type Gaps struct {
	Missing []message.CompanyID // their entries are omitted, so the listing fails
	Stale   []message.CompanyID // their entries come from a copy that may be out of date
	Nodes   []message.NodeID    // their reports on themselves are omitted

	held heldCompany // explains one of the companies above
}

// Listing is the state of one listing, across all its pages. It is safe for concurrent use. A nil Listing knows of no outage and
// records nothing.
type Listing struct {
	// Only, if set before the first request, says that the caller wants only the allocations that have a block in a company for
	// which it returns true.
	Only func(message.Company) bool

	surveyor *surveyor // finds out in the background which companies are down (outage.go)

	mu     sync.Mutex // guards what follows
	gaps   Gaps
	failed map[message.CompanyID]bool // for each company, whether the last read from it ended as Unavailable
}

type contextKey struct{}

// Begin returns a context with a new Listing. The caller must call end.
func Begin(ctx context.Context) (_ context.Context, end func()) {
	surveys, cancel := context.WithCancel(ctx) // end cancels a survey that is still running, and waits for it
	s := &surveyor{ctx: surveys}
	end = func() {
		cancel()
		s.task.Wait()
	}
	return withListing(ctx, s), end
}

// Optional returns a context for details that the listing in ctx can do without. It shares the surveys, but has its own gaps.
func Optional(ctx context.Context) context.Context {
	return withListing(ctx, From(ctx).surveyor)
}

// withListing returns a context with a new Listing that uses the surveyor s.
func withListing(ctx context.Context, s *surveyor) context.Context {
	l := &Listing{surveyor: s, failed: map[message.CompanyID]bool{}}
	return context.WithValue(ctx, contextKey{}, l)
}

// From returns the Listing of a context, or nil.
func From(ctx context.Context) *Listing {
	l, _ := ctx.Value(contextKey{}).(*Listing)
	return l
}

// Skip reports whether a company is down, and if so records that the caller omits it.
func (l *Listing) Skip(c message.CompanyID) bool {
	if !l.Down(c) {
		return false
	}
	l.Omit(c)
	return true
}

// Omit adds a company to Gaps.Missing.
func (l *Listing) Omit(c message.CompanyID) {
	l.update(func(g *Gaps) { insert(&g.Missing, c) })
}

// MarkStale adds a company to Gaps.Stale.
func (l *Listing) MarkStale(c message.CompanyID) {
	l.update(func(g *Gaps) { insert(&g.Stale, c) })
}

// OmitNode adds a node to Gaps.Nodes.
func (l *Listing) OmitNode(n message.NodeID) {
	l.update(func(g *Gaps) { insert(&g.Nodes, n) })
}

// EndAt is called when a page of results is full, with the page's last address. Companies after that address are not missing
// from this page, because the caller met them only by reading ahead, so EndAt removes them from Gaps.Missing. It returns the
// base address of the first one removed, or 0. The next page must not start later than that.
func (l *Listing) EndAt(last message.Addr) (next message.Addr) {
	l.update(func(g *Gaps) {
		// Companies are in address order, and Base is a company's lowest address.
		i := slices.IndexFunc(g.Missing, func(c message.CompanyID) bool { return c.Base() > last })
		if i >= 0 {
			next = g.Missing[i].Base()
			g.Missing = g.Missing[:i]
		}
	})
	return next
}

// Gaps returns what has been recorded so far.
func (l *Listing) Gaps() (gaps Gaps) {
	l.update(func(g *Gaps) { gaps = *g })
	gaps.held = cmp.Or(gaps.held, l.Outage().held())
	return gaps
}

// update calls f with the mutex held. It does nothing if l is nil.
func (l *Listing) update(f func(*Gaps)) {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		f(&l.gaps)
	}
}

// insert adds x to a sorted list, unless it is there. It copies the list, because earlier results of Gaps share it.
func insert[T cmp.Ordered](sorted *[]T, x T) {
	if i, found := slices.BinarySearch(*sorted, x); !found {
		*sorted = slices.Insert(slices.Clone(*sorted), i, x)
	}
}

// Err returns the failure of a listing that has omitted a company, or nil.
func (l *Listing) Err() *message.Error {
	gaps := l.Gaps()
	missing := gaps.Missing
	if len(missing) == 0 {
		return nil
	}

	// Dead nodes are not why a held company is missing, and reviving them would not help.
	others, held := gaps.withoutHeld(missing)
	if len(others) == 0 {
		return message.Errorf(message.Unavailable, "the result is incomplete: %s", held)
	}
	if held != "" {
		held = "; also, " + held
	}

	why := subject("company", "companies", others) + " unavailable"
	if nodes := l.Outage().Nodes; len(nodes) > 0 {
		why += " (" + subject("node", "nodes", nodes) + " unreachable)"
	}
	return message.Errorf(message.Unavailable, "the result is incomplete: %s; run `status` to see what to repair%s", why, held)
}

// Notes describes the gaps that do not make the listing fail.
func (g Gaps) Notes() (notes []string) {
	stale, held := g.withoutHeld(g.Stale)
	if held != "" {
		notes = append(notes, "this may be out of date: "+held)
	}
	if len(stale) > 0 {
		notes = append(notes, "this may be out of date: "+subject("company", "companies", stale)+" without a reachable leader")
	}
	if len(g.Nodes) > 0 {
		notes = append(notes, subject("node", "nodes", g.Nodes)+" unreachable and not included")
	}
	return notes
}

// subject begins a sentence, as in "node 1 is" or "nodes 0, 1 and 2 are".
func subject[T fmt.Stringer](one, many string, ids []T) string {
	last := len(ids) - 1
	if last == 0 {
		return fmt.Sprintf("%s %s is", one, ids[0])
	}
	var others []string
	for _, id := range ids[:last] {
		others = append(others, id.String())
	}
	return fmt.Sprintf("%s %s and %s are", many, strings.Join(others, ", "), ids[last])
}
