package memnet

import "time"

// Link describes a slow connection between a host and the rest of the network, such as a VPN. Unlike the bandwidth of NewWide, it
// is shared by all of the host's connections, which wait in one queue, as in a plain router.
type Link struct {
	Bandwidth int           // bytes a second in each direction
	Burst     int           // the most bytes that arrive at once: a packet, a TLS record, or the buffer of a port forward
	Delay     time.Duration // adds to the latency in each direction
}

// linkQueue is how many bytes may wait for a link before Write blocks. It is Linux's default of 1,000 packets, which CUBIC keeps full.
const linkQueue = 1000 * 1500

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

// timeFor returns how long the lane takes to send n bytes.
func (l *lane) timeFor(n int) time.Duration {
	return time.Duration(n) * time.Second / time.Duration(l.Bandwidth)
}

// backlog returns how long a packet has to wait for the lane, which may be nil.
func (l *lane) backlog() time.Duration {
	if l == nil {
		return 0
	}
	return max(time.Until(l.free), 0)
}

// Backlog returns how long the queues of a host from NewHostBehind delay a round trip now.
func (h *Host) Backlog() time.Duration {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	return h.backlog()
}

func (h *Host) backlog() time.Duration { return h.up.backlog() + h.down.backlog() }

// carry adds n bytes that are ready at the given time, and returns when they have crossed the lane.
func (l *lane) carry(n int, ready time.Time) time.Time {
	if l.free.Before(ready) {
		l.free = ready
	}
	l.free = l.free.Add(l.timeFor(n))
	l.carried += n
	return l.free
}
