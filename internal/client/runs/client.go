package runs

import (
	"context"
	"sync"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// Local allocates small blocks from the runs (ranges of preallocated blocks) of the node in this process. The companies learn of
// those allocations later. It must be safe for concurrent use, and only Tell may block.
type Local interface {
	// Take allocates a block of size bytes, all zero. It returns false if none is available.
	Take(size uint64) (message.Allocation, bool)
	// Handed describes the run of the block at a, so that a FREE can carry the report that the company lacks. The run is
	// identified by the session of the node's allocator and by its own number. handed is how many of its blocks the node has
	// allocated. ok is false if the block is in no run, or if its company already knows of it.
	Handed(a message.Addr) (session, number, handed uint64, ok bool)
	// Tell reports all allocations made so far to their companies.
	Tell(ctx context.Context) error
}

// Client takes blocks for a long-lived client and those derived from it. It is safe for concurrent use.
type Client struct {
	rpc   *rpc.Client
	local Local // nil unless this process is a node
	cache cache
}

// New returns a Client that sends through cl. local may be nil.
func New(cl *rpc.Client, local Local) *Client { return &Client{rpc: cl, local: local} }

// preallocates reports whether nodes allocate small blocks themselves, from runs.
func (rc *Client) preallocates() bool { return rc.rpc.Directory().Settings.Runs > 0 }

// Take gets a preallocated block from the user's node, if one is available immediately.
//
// A step of a longer command (package multistep) gets none. It must fail if the heap was restored since the command began, which only
// a company checks.
func (rc *Client) Take(ctx context.Context, size uint64) (message.Allocation, bool) {
	if !rc.preallocates() || size > message.MaxRunSize || multistep.From(ctx) != nil {
		return message.Allocation{}, false
	}
	if rc.local != nil {
		return rc.local.Take(size)
	}
	if rc.rpc.Config.Home == message.NoNode {
		return message.Allocation{}, false
	}
	if a, ok := rc.cache.takeLate(size); ok {
		return a, true
	}
	return rc.takeFromHome(ctx, size)
}

// takeFromHome sends a single TAKE to the user's node, and waits for the usual time.
func (rc *Client) takeFromHome(ctx context.Context, size uint64) (message.Allocation, bool) {
	if rc.cache.shouldSkipNode() {
		return message.Allocation{}, false
	}

	m := message.New(message.TAKE)
	m.Size = size
	m.Target = rc.rpc.Config.Home
	m.Final = rc.rpc.Config.Home
	begin := time.Now()
	trace := rc.rpc.Tracer()
	event := func(m *message.Message) {
		if trace != nil {
			c := *m
			trace(rpc.Event{After: time.Since(begin), Message: &c})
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
	rc.rpc.Start(rc.rpc.Config.Home, m, func(a *message.Message, err error) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case !abandoned:
			answer <- a // never blocks; a is nil after an error
		case err == nil && a.Status == message.Done:
			if !rc.cache.addLate(a.Allocation()) {
				rc.freeLate(a.Address)
			}
		}
	})

	timer := time.NewTimer(rc.rpc.LivenessTimeout(rc.rpc.Config.Home))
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
		rc.cache.skipNode()
		return message.Allocation{}, false
	}
	event(a)
	if a.Status != message.Done {
		return message.Allocation{}, false
	}
	rc.cache.addRecent(a.Address)
	return a.Allocation(), true
}

// freeLate frees a late block in the background. It must not wait, because its caller delivers the client's replies. Each task
// replaces a Malloc that has given up, and later ones skip the node, which bounds their number.
func (rc *Client) freeLate(a message.Addr) {
	rc.rpc.Detach(func(ctx context.Context) {
		// The company may not know of the block yet. sendTell would skip the node, although that has just replied.
		tell := message.New(message.TELL)
		tell.Address = a
		_, _ = rc.rpc.Call(ctx, rc.rpc.Config.Home, tell, rpc.StatusWait)

		free := message.New(message.FREE)
		free.Address = a
		_, _ = rc.rpc.AtAddress(ctx, free) // after an error, the block leaks as it would if the client had crashed
	})
}

// PrepareFree makes sure that the company knows of a preallocated block before it is freed. It adds the run's state to the FREE,
// or has the node report the block. Otherwise the company would briefly refuse to free a block that was just allocated.
func (rc *Client) PrepareFree(ctx context.Context, m *message.Message) {
	if !rc.preallocates() {
		return
	}
	if rc.local != nil {
		if session, number, handed, ok := rc.local.Handed(m.Address); ok {
			m.Source, m.Final = rc.rpc.Config.Home, rc.rpc.Config.Home // tells the company which node has the run
			message.Set(m, message.FreeRequest{Session: session, Run: number, Allocated: handed})
		}
		return
	}
	if rc.cache.isRecent(m.Address) {
		rc.sendTell(ctx, m.Address)
	}
}

// Report makes the user's node report its allocations to the companies, so that a following listing is exact.
func (rc *Client) Report(ctx context.Context) {
	switch {
	case !rc.preallocates():
	case rc.local != nil: // this process is the node
		_ = rc.local.Tell(ctx) // if it fails, the listing also has blocks that may not be allocated
	case rc.rpc.Config.Home != message.NoNode:
		rc.sendTell(ctx, 0)
	}
}

// sendTell asks the node to report the block at a to its company, or all blocks if a is 0. It skips a node that was recently
// silent. A failure is not returned, because the free or the listing goes ahead in any case.
func (rc *Client) sendTell(ctx context.Context, a message.Addr) {
	if rc.cache.shouldSkipNode() {
		return
	}
	m := message.New(message.TELL)
	m.Address = a
	_, err := rc.rpc.Call(ctx, rc.rpc.Config.Home, m, rpc.StatusWait)
	if err != nil && ctx.Err() == nil {
		rc.cache.skipNode()
	}
}
