package dispatch

import (
	"context"
	"sync"
	"time"

	"dmalloc/client/jobs"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file collects garbage. A job's module is stored in pieces, each of which is a register. A leftover is a piece of a module
// that the directory does not list. A client leaves some if it dies while it adds, replaces or removes a module, or if its
// module is refused. The directory's leader searches for leftovers periodically, and removes them by emptying their registers.
//
// An upload in progress looks like leftovers too, except that it keeps adding pieces. So nothing is removed while new ones
// appear.

const (
	searchInterval = time.Minute
	// quietSearches is how many searches in a row must find no new leftover before any is removed. An upload thus has that many
	// intervals for each piece. If it takes longer, the validation of its module fails (DISPATCH2).
	quietSearches = 2
)

// leftovers records the leftovers that the directory's leader found in its last search.
type leftovers struct {
	mu     sync.Mutex // guards what follows, and is held while a piece is emptied
	pieces map[message.RegisterID]bool
	quiet  int // the searches since the last one that found a new piece
}

// observe records the result of a search, and reports whether its pieces are due for removal.
func (l *leftovers) observe(found []message.RegisterID) (due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.pieces
	l.pieces = map[message.RegisterID]bool{}
	l.quiet++
	for _, id := range found {
		l.pieces[id] = true
		if !before[id] {
			l.quiet = 0
		}
	}
	return len(found) > 0 && l.quiet >= quietSearches
}

// spare protects the pieces of a module from removal: the next search finds them new, so they stay for at least quietSearches
// more intervals. When it returns, none is being emptied (DISPATCH3).
func (l *leftovers) spare(module message.Job) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range jobs.Pieces(module) {
		delete(l.pieces, id)
	}
}

// remove calls empty, unless the piece has been spared since the last search.
func (l *leftovers) remove(id message.RegisterID, empty func() error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.pieces[id] {
		return nil
	}
	return empty()
}

// collectLeftovers runs until the node stops. Only the directory's leader collects, because every new module passes through it.
func (s *Dispatcher) collectLeftovers() {
	ctx := wait.WithStepTimeout(s.host.Context(), service.QueryTimeout) // limits each request, and not the whole loop
	for wait.Sleep(ctx, coalesce.Until(searchInterval)) {               // aligned with other timers, which saves wake-ups
		if err := s.collectOnce(ctx); err != nil && ctx.Err() == nil {
			s.host.Log().Warn("failed to remove the leftovers of job modules", "error", err)
		}
	}
}

// collectOnce searches for leftovers, and empties them if they are due.
func (s *Dispatcher) collectOnce(ctx context.Context) error {
	r := s.host.Replica(0) // this node's replica of the directory, if it has one
	heap := s.host.Heap()
	if r == nil || !r.Leads() {
		s.leftovers.observe(nil) // forget the earlier searches
		return nil
	}

	found, err := jobs.UnlistedPieces(ctx, heap.JobClient, s.host.Directory()) // the cached directory, so that an idle cluster stays idle
	if err != nil {
		return err
	}
	due := s.leftovers.observe(found)
	if !due {
		return nil
	}

	// The cached directory may be stale, so spare the modules that the latest one lists.
	d, err := heap.RPC.Decided(ctx)
	if err != nil {
		return err
	}
	for _, module := range d.Jobs {
		s.leftovers.spare(module)
	}

	for _, id := range found {
		if !r.Leads() {
			return nil
		}
		empty := func() error { return jobs.EmptyPiece(ctx, heap.JobClient, id) }
		if err := s.leftovers.remove(id, empty); err != nil {
			return err
		}
	}
	return nil
}
