package commit

import "sync"

// maxProgress bounds a Progress. Losing an entry only costs time.
const maxProgress = 4096

// Progress remembers how far requests of many steps have come, so that a retry need not replay them all. The zero value is empty.
type Progress struct {
	mu    sync.Mutex
	steps map[string]uint64 // the furthest step of each request; emptied when it is full
}

// Advance notes that a request has reached a step, and returns the furthest step that it has reached.
func (p *Progress) Advance(request string, step uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	step = max(step, p.steps[request])
	if p.steps == nil || len(p.steps) == maxProgress {
		p.steps = map[string]uint64{}
	}
	p.steps[request] = step
	return step
}
