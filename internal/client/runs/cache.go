package runs

import (
	"sync"
	"time"

	"dmalloc/message"
)

// cache is the client's state for the blocks that it gets with TAKE, from a node in another process. It has three
// independent parts:
//
//   - The node is skipped for a while after it has failed to answer, so that not every Malloc waits for it. Malloc then goes
//     through a company's log.
//   - A block is late if the reply to its TAKE arrived after Malloc had stopped waiting. The node has allocated it, so the next
//     Malloc of the same size gets it. Those beyond maxLateBlocks are freed.
//   - A block is recent for runReportDelay after it was taken. Only the free of a recent block needs a TELL first.
type cache struct {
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
func (c *cache) takeLate(size uint64) (message.Allocation, bool) {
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
func (c *cache) addLate(a message.Allocation) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.late) >= maxLateBlocks {
		return false
	}
	c.late = append(c.late, a)
	return true
}

// addRecent records a block that was just allocated, for isRecent.
func (c *cache) addRecent(a message.Addr) {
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
func (c *cache) shouldSkipNode() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Before(c.skipUntil)
}

// skipNode stops the requests to the node for a while.
func (c *cache) skipNode() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.skipUntil = time.Now().Add(skipNodeFor)
}

// isRecent reports whether a block is so new that its company may not know of it.
func (c *cache) isRecent(a message.Addr) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.recent[a]
	return ok && time.Since(at) < runReportDelay
}
