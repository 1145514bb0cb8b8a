package auth

import (
	"net"
	"slices"
	"sync"
)

// Pending bounds the connections that have not finished their handshake. When it is full, it evicts the oldest: a real
// handshake takes a moment, so idle connections cannot lock anybody out. It is safe for concurrent use.
type Pending struct {
	Max int

	mu   sync.Mutex // guards what follows
	list []net.Conn // oldest first
}

// Add registers a new connection. If that evicts another one, Add closes it and returns true.
func (p *Pending) Add(c net.Conn) (evicted bool) {
	p.mu.Lock()
	var oldest net.Conn
	if len(p.list) >= p.Max {
		oldest = p.list[0]
		p.list = slices.Delete(p.list, 0, 1)
	}
	p.list = append(p.list, c)
	p.mu.Unlock()

	if oldest != nil {
		_ = oldest.Close()
	}
	return oldest != nil
}

// Remove forgets a connection whose handshake has ended, in success or failure.
func (p *Pending) Remove(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.list, c); i >= 0 {
		p.list = slices.Delete(p.list, i, i+1)
	}
}

// Len returns the number of pending connections.
func (p *Pending) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.list)
}
