package client

import (
	"context"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// In a cluster that preallocates (one that was started with --runs), a node reserves runs of small blocks from the companies, and
// hands out their blocks without a log entry. It reports those allocations to the companies a little later. Until then, a company
// does not know that such a block is allocated, so before a free or a listing the client makes sure that the company has the
// report.
//
// How the client does that depends on where it runs:
//
//	                  inside the node (Config.Runs is set)   in another process
//	allocate          Runs.Take                              TAKE to the user's node
//	before a free     Runs.Handed, added to the FREE         TELL for that block, if it is recent
//	before a listing  Runs.Tell                              TELL for all blocks

// Runs allocates small blocks from the runs (ranges of preallocated blocks) of the node in this process. The companies learn of
// those allocations later. It must be safe for concurrent use, and only Tell may block.
type Runs interface {
	// Take allocates a block of size bytes, all zero. It returns false if none is available.
	Take(size uint64) (message.Allocation, bool)
	// Handed describes the run of the block at a, so that a FREE can carry the report that the company lacks. The run is
	// identified by the session of the node's allocator and by its own number. handed is how many of its blocks the node has
	// allocated. ok is false if the block is in no run, or if its company already knows of it.
	Handed(a message.Addr) (session, number, handed uint64, ok bool)
	// Tell reports all allocations made so far to their companies.
	Tell(ctx context.Context) error
}

// preallocCache is the client's state for the blocks that it gets with TAKE, from a node in another process. It has three
// independent parts:
//
//   - The node is skipped for a while after it has failed to answer, so that not every Malloc waits for it. Malloc then goes
//     through a company's log.
//   - A block is late if the reply to its TAKE arrived after Malloc had stopped waiting. The node has allocated it, so the next
//     Malloc of the same size gets it. Those beyond maxLateBlocks are freed.
//   - A block is recent for runReportDelay after it was taken. Only the free of a recent block needs a TELL first.
type preallocCache struct {
	mu        sync.Mutex
	skipUntil time.Time                  // the node did not respond, so it is not asked until then
	late      []message.Allocation       // blocks that arrived after their Malloc stopped waiting; later calls get them
	recent    map[message.Addr]time.Time // blocks allocated just now, which their company may not know of yet
	order     []message.Addr             // the keys of recent, oldest first
}

const (
	maxLateBlocks   = 64
	maxRecentBlocks = 64
	runReportDelay  = 100 * time.Millisecond // after this time, a company knows of an allocated block
	skipNodeFor     = time.Second
)

// takeLate removes and returns a late block of the given size.
func (c *preallocCache) takeLate(size uint64) (message.Allocation, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, a := range c.late {
		if a.Size == size {
			c.late = append(c.late[:i], c.late[i+1:]...)
			return a, true
		}
	}
	return message.Allocation{}, false
}

// addLate keeps a block whose Malloc has stopped waiting. It returns false if maxLateBlocks are kept already.
func (c *preallocCache) addLate(a message.Allocation) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.late) >= maxLateBlocks {
		return false
	}
	c.late = append(c.late, a)
	return true
}

// addRecent records a block that was just allocated, for isRecent.
func (c *preallocCache) addRecent(a message.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.order) >= maxRecentBlocks {
		delete(c.recent, c.order[0])
		c.order = c.order[1:]
	}
	if c.recent == nil {
		c.recent = map[message.Addr]time.Time{}
	}
	c.recent[a] = time.Now()
	c.order = append(c.order, a)
}

// shouldSkipNode reports whether skipNode was called recently.
func (c *preallocCache) shouldSkipNode() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Before(c.skipUntil)
}

// skipNode stops the requests to the node for a while.
func (c *preallocCache) skipNode() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.skipUntil = time.Now().Add(skipNodeFor)
}

// isRecent reports whether a block is so new that its company may not know of it.
func (c *preallocCache) isRecent(a message.Addr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.recent[a]
	return ok && time.Since(at) < runReportDelay
}

// preallocates reports whether nodes allocate small blocks themselves, from runs.
func (h *Heap) preallocates() bool { return h.directory().Settings.Runs > 0 }

// takePreallocated gets a preallocated block from the user's node, if one is available immediately.
//
// Two kinds of request must go through a company's log instead. One with an idempotency key needs its reply to be stored. A step
// of a longer command (package multistep) must fail if the heap was restored since the command began, which only a company
// checks.
func (h *Heap) takePreallocated(ctx context.Context, size uint64) (message.Allocation, bool) {
	needsLog := h.seqs.Keyed || multistep.From(ctx) != nil
	if size > message.MaxRunSize || needsLog || !h.preallocates() {
		return message.Allocation{}, false
	}
	if inNode := h.cfg.Runs != nil; inNode {
		a, ok := h.cfg.Runs.Take(size)
		if ok {
			a.Blocks = h.withNodes(a.Blocks)
			a.Handle = h.usable(a.Handle)
		}
		return a, ok
	}
	if h.cfg.Home == message.NoNode {
		return message.Allocation{}, false
	}
	if a, ok := h.prealloc.takeLate(size); ok {
		return a, true
	}
	return h.requestPreallocated(ctx, size)
}

// requestPreallocated sends a single TAKE to the user's node, and waits for at most nodeTimeout.
func (h *Heap) requestPreallocated(ctx context.Context, size uint64) (message.Allocation, bool) {
	if h.prealloc.shouldSkipNode() {
		return message.Allocation{}, false
	}

	m := message.New(message.TAKE)
	m.Size = size
	m.Target = h.cfg.Home
	m.Final = h.cfg.Home
	begin := time.Now()
	trace := h.tracer()
	event := func(m *message.Message) {
		if trace != nil {
			c := *m
			trace(Event{After: time.Since(begin), Message: &c})
		}
	}
	if trace != nil {
		m.Flags |= message.Traced
	}
	event(m)

	// The request is never canceled, because the node may already have allocated the block. If the reply comes after the caller
	// has stopped waiting, the block is kept for a later Malloc.
	var (
		mu        sync.Mutex
		abandoned bool // the caller has stopped waiting
		answer    = make(chan *message.Message, 1)
	)
	h.start(h.cfg.Home, m, func(a *message.Message, err error) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case !abandoned:
			answer <- a // never blocks; a is nil after an error
		case err == nil && a.Status == message.Done:
			if !h.prealloc.addLate(h.allocationIn(a)) {
				h.freeLate(a.Address)
			}
		}
	})

	timer := time.NewTimer(h.nodeTimeout(h.cfg.Home))
	defer timer.Stop()
	var a *message.Message
	select {
	case a = <-answer:
	case <-timer.C:
	case <-ctx.Done():
	}

	mu.Lock()
	abandoned = true
	if a == nil && len(answer) > 0 { // it has just arrived
		a = <-answer
	}
	mu.Unlock()

	if a == nil {
		h.prealloc.skipNode()
		return message.Allocation{}, false
	}
	event(a)
	if a.Status != message.Done {
		return message.Allocation{}, false
	}
	h.prealloc.addRecent(a.Address)
	return h.allocationIn(a), true
}

// freeLate frees a late block in the background. It does not use background.run, which may block, because the caller delivers the
// client's replies. Each goroutine replaces a Malloc that has given up, and later ones skip the node, which bounds their number.
func (h *Heap) freeLate(a message.Addr) {
	h.background.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(h.background.ctx, rpc.CleanupTimeout)
		defer cancel()

		// The company may not know of the block yet. sendTell would skip the node, although that has just replied.
		tell := message.New(message.TELL)
		tell.Address = a
		_, _ = h.call(ctx, h.cfg.Home, tell, rpc.StatusWait)
		_ = h.Free(ctx, a) // after an error, the block leaks as it would if the client had crashed
	})
}

// prepareRunFree makes sure that the company knows of a preallocated block before it is freed. It adds the run's state to the FREE,
// or has the node report the block. Otherwise the company would briefly refuse to free a block that was just allocated.
func (h *Heap) prepareRunFree(ctx context.Context, m *message.Message) {
	if inNode := h.cfg.Runs != nil; inNode {
		if session, number, handed, ok := h.cfg.Runs.Handed(m.Address); ok {
			m.Source, m.Final = h.cfg.Home, h.cfg.Home // tells the company which node has the run
			message.Set(m, message.FreeRequest{Session: session, Run: number, Allocated: handed})
		}
		return
	}
	if h.prealloc.isRecent(m.Address) {
		h.sendTell(ctx, m.Address)
	}
}

// reportRuns makes the user's node report its allocations to the companies, so that a following listing is exact.
func (h *Heap) reportRuns(ctx context.Context) {
	switch {
	case !h.preallocates():
	case h.cfg.Runs != nil: // this process is the node
		_ = h.cfg.Runs.Tell(ctx) // if it fails, the listing also has blocks that may not be allocated
	case h.cfg.Home != message.NoNode:
		h.sendTell(ctx, 0)
	}
}

// sendTell asks the node to report the block at a to its company, or all blocks if a is 0. It skips a node that was recently
// silent. A failure is not returned, because the free or the listing goes ahead in any case.
func (h *Heap) sendTell(ctx context.Context, a message.Addr) {
	if h.prealloc.shouldSkipNode() {
		return
	}
	m := message.New(message.TELL)
	m.Address = a
	_, err := h.call(ctx, h.cfg.Home, m, rpc.StatusWait)
	if err != nil && ctx.Err() == nil {
		h.prealloc.skipNode()
	}
}
