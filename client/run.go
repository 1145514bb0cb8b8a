package client

import (
	"context"
	"sync"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// Runs hands out small blocks that this process, a node, has set aside. Many goroutines call it at once. Only Tell may wait.
type Runs interface {
	// Take hands out a block of size bytes, all zero; false if none is at hand.
	Take(size uint64) (message.Allocation, bool)
	// Handed finds the run of a block that the node has handed out, and how many blocks of that run it has handed out. False
	// means that the block is of no run, or that its company knows of it already.
	Handed(a message.Addr) (session, number, handed uint64, ok bool)
	// Tell lets the companies know what was handed out until now.
	Tell(ctx context.Context) error
}

// guest is what a client knows of the blocks that its node, another process, hands out to it.
type preallocCache struct {
	mu        sync.Mutex
	skipUntil time.Time                  // until then the node is not asked: it gave no sign of life
	late      []message.Allocation       // that came too late for who asked: the next who asks gets them
	recent    map[message.Addr]time.Time // handed out a moment ago: their company may not know
	order     []message.Addr             // of recent, oldest first
}

const (
	maxLateBlocks   = 64
	maxRecentBlocks = 64
	runReportDelay  = 100 * time.Millisecond // after which a company knows what was handed out
	skipNodeFor     = time.Second
)

// stray takes a block out that came too late for another one.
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

// late keeps a block that nobody waits for any more.
func (c *preallocCache) addLate(a message.Allocation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.late) < maxLateBlocks {
		c.late = append(c.late, a)
	}
}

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

// isQuiet says whether the node is not to be asked now.
func (c *preallocCache) shouldSkipNode() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Before(c.skipUntil)
}

// hush has it not be asked for a while.
func (c *preallocCache) skipNode() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.skipUntil = time.Now().Add(skipNodeFor)
}

// isNew says whether a block was handed out a moment ago.
func (c *preallocCache) isRecent(a message.Addr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.recent[a]
	return ok && time.Since(at) < runReportDelay
}

// runs says whether the user's node hands out blocks by itself.
func (h *Heap) preallocates() bool { return h.directory().Settings.Runs > 0 }

// takeAside has the user's node hand out a block, if it can at once. A keyed request goes through the log, which
// remembers its answer.
func (h *Heap) takePreallocated(ctx context.Context, size uint64) (message.Allocation, bool) {
	if size > message.MaxRunSize || h.seqs.Pinned || !h.preallocates() {
		return message.Allocation{}, false
	}
	if h.cfg.Runs != nil {
		a, ok := h.cfg.Runs.Take(size)
		if ok {
			a.Blocks = h.withNodes(a.Blocks)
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

// askAside asks the user's node once, and waits for as long as it takes to see whether it lives.
func (h *Heap) requestPreallocated(ctx context.Context, size uint64) (message.Allocation, bool) {
	if h.prealloc.shouldSkipNode() {
		return message.Allocation{}, false
	}
	m := message.New(message.TAKE)
	m.Size, m.Target, m.Final = size, h.cfg.Home, h.cfg.Home
	begin, trace := time.Now(), h.tracer()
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
	var (
		mu        sync.Mutex
		abandoned bool // nobody waits
		answer    = make(chan *message.Message, 1)
	)
	h.start(h.cfg.Home, m, func(a *message.Message, err error) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case !abandoned:
			answer <- a // has room; nil for an error
		case err == nil && a.Status == message.Done:
			h.prealloc.addLate(h.allocationFromTake(a))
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
	if a == nil && len(answer) > 0 { // it came just now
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
	return h.allocationFromTake(a), true
}

// aside is the allocation in the answer to TAKE.
func (h *Heap) allocationFromTake(a *message.Message) message.Allocation {
	return message.Allocation{Address: a.Address, Size: a.Size, State: message.Allocated, Blocks: h.withNodes(a.Blocks)}
}

// ofRun puts into a FREE what its node knows of the block, or has the node tell it. Without it the FREE of a block
// that was handed out a moment ago is refused for a moment.
func (h *Heap) prepareRunFree(ctx context.Context, m *message.Message) {
	if h.cfg.Runs != nil {
		if session, number, handed, ok := h.cfg.Runs.Handed(m.Address); ok {
			m.Source, m.Final, m.Value, m.Length, m.Size = h.cfg.Home, h.cfg.Home, session, number, handed
		}
		return
	}
	if h.prealloc.isRecent(m.Address) {
		h.sendTell(ctx, m.Address)
	}
}

// told has the user's node tell what it has handed out, so that what is listed now is what there is.
func (h *Heap) reportRuns(ctx context.Context) {
	switch {
	case !h.preallocates():
	case h.cfg.Runs != nil:
		_ = h.cfg.Runs.Tell(ctx) // without it the list has what may be handed out, too
	case h.cfg.Home != message.NoNode:
		h.sendTell(ctx, 0)
	}
}

// tell asks the node, if it gives signs of life; 0 means for all.
func (h *Heap) sendTell(ctx context.Context, a message.Addr) {
	if h.prealloc.shouldSkipNode() {
		return
	}
	m := message.New(message.TELL)
	m.Address = a
	if _, err := h.call(ctx, h.cfg.Home, m, rpc.StatusWait); err != nil && ctx.Err() == nil {
		h.prealloc.skipNode()
	}
}
