package owner

import (
	"sync"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// spaceShare is the part of a core that looking at the addresses of a company takes at most: one hundredth.
const spaceShare = 100

// spaces keeps how full a company's addresses were when somebody last looked. There is nothing to do while nobody asks.
type spaceCache struct {
	mu   sync.Mutex // guards what follows, and is held while the records are walked
	last message.Layout
	next time.Time // before that, the last answer is given again
}

// Space says how full the company's addresses are. The company goes on while its records are walked.
func (r *Replica) Space() (message.Layout, error) {
	k := &r.machine.space
	k.mu.Lock()
	defer k.mu.Unlock()
	begin := time.Now()
	if begin.Before(k.next) {
		return k.last, nil
	}
	l := r.machine.layout()
	if l == nil {
		return message.Layout{}, message.Errorf(message.InvalidArgument, "company %s is the directory and has no addresses", r.ID)
	}
	k.last = l.Space()
	k.last.AtMS = begin.UnixMilli()
	k.next = time.Now().Add(spaceShare * time.Since(begin))
	return k.last, nil
}

// layout is where the allocations lie now; nil for the directory.
func (c *machine) layout() *company.Layout {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h, ok := c.state.(*Heap); ok {
		return h.Layout()
	}
	return nil
}
