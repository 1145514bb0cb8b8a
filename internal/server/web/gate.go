package web

import "sync"

// gate counts the handlers that run, and lets Close wait for the last.
type gate struct {
	mu      sync.Mutex // guards the fields below
	running int
	closed  bool
	empty   *sync.Cond
}

func newGate() *gate {
	g := &gate{}
	g.empty = sync.NewCond(&g.mu)
	return g
}

// enter admits a handler unless the server is stopping. An admitted handler must call leave.
func (g *gate) enter() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return ErrStopping
	}
	g.running++
	return nil
}

func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	if g.running == 0 {
		g.empty.Broadcast()
	}
}

// open returns the number of running handlers.
func (g *gate) open() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.running
}

// close stops admitting handlers, and waits for the running ones.
func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	for g.running > 0 {
		g.empty.Wait()
	}
}
