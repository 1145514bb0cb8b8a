package memnet

import "time"

// Block holds all data from one host to another, or lets it pass again.
func (n *Network) Block(from, to *Host, on bool) {
	n.change(func() { n.blocked[[2]*Host{from, to}] = on })
}

// Stall holds all data to and from the host, as if its process were stopped, or lets it pass again.
func (h *Host) Stall(on bool) { h.net.change(func() { h.stalled = on }) }

// Throttle limits each connection to the host to this many bytes a second. 0 restores the network's bandwidth.
func (h *Host) Throttle(bandwidth int) { h.net.change(func() { h.inbound = bandwidth }) }

// Kill closes the host's connections and ports, as the kernel does when a process dies. Its dials fail until Boot.
func (h *Host) Kill() { h.net.change(func() { h.stop(killed) }) }

// PowerOff is like Kill, but the peers notice nothing until Boot.
func (h *Host) PowerOff() {
	h.net.change(func() {
		h.silence()
		h.stop(poweredOff)
	})
}

// DropConnections makes the host's connections half-open, as a firewall does that loses its state.
func (h *Host) DropConnections() { h.net.change(h.silence) }

// Boot undoes Kill and PowerOff, and resets the connections that the host's faults have made silent.
func (h *Host) Boot() {
	h.net.change(func() {
		for _, s := range h.silenced {
			s.resetAt = time.Now()
		}
		h.state = running
		h.silenced = nil
	})
}

// silence makes the host's connections pass no data, and fail after KeepAlive.
func (h *Host) silence() {
	for c := range h.conns {
		for _, s := range []*stream{c.in, c.out} {
			if s.resetAt.IsZero() {
				s.resetAt = time.Now().Add(KeepAlive) // a stream passes no data once this is set
				h.silenced = append(h.silenced, s)
			}
		}
	}
}

// stop puts the host into the state killed or poweredOff, and closes its ports and connections.
func (h *Host) stop(s state) {
	h.state = s
	h.stalled = false
	clear(h.listeners)
	for c := range h.conns {
		c.close()
	}
}

// change runs f, and then has every waiting goroutine look at the faults again.
func (n *Network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	n.changed.notify()
	for _, h := range n.hosts {
		for c := range h.conns {
			c.in.notify()
			c.out.notify()
		}
	}
}
