package memnet

import "time"

// Link describes a slow connection between a host and the rest of the network, such as a VPN. Unlike the bandwidth of NewWide, it
// is shared by all of the host's connections, which take turns.
type Link struct {
	Bandwidth int           // bytes a second in each direction
	Burst     int           // the most bytes that arrive at once: a packet, a TLS record, or the buffer of a port forward
	Delay     time.Duration // adds to the latency in each direction
}

// linkQueue is for how long a connection's data may wait for a link before Write blocks. That makes the connections take turns.
const linkQueue = 50 * time.Millisecond

// lane is one direction of a host's Link.
type lane struct {
	Link
	free    time.Time // when it has sent all that was given to it
	carried int       // bytes
}

// NewHostBehind adds a host behind a slow link.
func (n *Network) NewHostBehind(l Link) *Host {
	h := n.NewHost()
	n.change(func() {
		h.up = &lane{Link: l}
		h.down = &lane{Link: l}
		h.distance += l.Delay
	})
	return h
}

// Carried returns how many bytes a host from NewHostBehind has sent, and how many were sent to it.
func (h *Host) Carried() (up, down int) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	return h.up.carried, h.down.carried
}

// lane returns the lane that the stream crosses, or nil. If both hosts have a Link, only the sender's counts.
func (s *stream) lane() *lane {
	if s.from.up != nil {
		return s.from.up
	}
	return s.to.down
}

// carry adds n bytes that are ready at the given time, and returns when they have crossed the lane.
func (l *lane) carry(n int, ready time.Time) time.Time {
	if l.free.Before(ready) {
		l.free = ready
	}
	l.free = l.free.Add(time.Duration(n) * time.Second / time.Duration(l.Bandwidth))
	l.carried += n
	return l.free
}
