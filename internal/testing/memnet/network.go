package memnet

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

const (
	// Latency is how long data takes from one host to another, unless NewWide adds to it.
	Latency = 200 * time.Microsecond
	// KeepAlive is how long a silent connection lasts. It is what Go's default keepalive settings give.
	KeepAlive = 150 * time.Second

	firstPort = 26000
	backlog   = 1024 // connections that wait for Accept; more are refused
)

// Network connects hosts. Create it inside the synctest bubble that uses it. It is safe for concurrent use.
type Network struct {
	// Jitter makes one write in 50 wait for up to this long, as after a lost packet. Only its connection is delayed. Set it
	// before use.
	Jitter time.Duration

	mu      sync.Mutex // guards everything in this package
	hosts   map[netip.Addr]*Host
	blocked map[[2]*Host]bool // by sender and receiver
	port    uint16            // the last one that freePort has tried
	changed signal            // notified when a fault starts or ends

	bandwidth int // see NewWide for both
	distances []time.Duration
}

// New returns a network without hosts.
func New() *Network { return NewWide(0, nil) }

// NewWide returns a slower network. Each direction of a connection carries bandwidth bytes a second; 0 means no limit. New hosts take
// the distances in turn, and the latency between two hosts grows by the sum of theirs.
func NewWide(bandwidth int, distances []time.Duration) *Network {
	return &Network{
		hosts:     map[netip.Addr]*Host{},
		blocked:   map[[2]*Host]bool{},
		bandwidth: bandwidth,
		distances: distances,
	}
}

// Host is a machine with one IP address.
type Host struct {
	net       *Network
	ip        netip.Addr
	distance  time.Duration // adds to the latency of its connections; see NewWide
	state     state
	stalled   bool  // the fault Stall is active, so no data gets to it or from it
	inbound   int   // the bandwidth that Throttle has set, or 0
	up, down  *lane // nil unless it is behind a Link
	listeners map[uint16]*listener
	conns     map[*conn]struct{}
	silenced  []*stream // the streams that its faults have silenced, which Boot resets
}

type state int

const (
	running state = iota
	killed
	poweredOff
)

// NewHost adds a host. Its address is in the loopback range, which servers without credentials accept.
func (n *Network) NewHost() *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	i := len(n.hosts)
	h := &Host{
		net:       n,
		ip:        netip.AddrFrom4([4]byte{127, 0, byte(i / 250), byte(i%250 + 1)}),
		listeners: map[uint16]*listener{},
		conns:     map[*conn]struct{}{},
	}
	if len(n.distances) > 0 {
		h.distance = n.distances[i%len(n.distances)]
	}
	n.hosts[h.ip] = h
	return h
}

// HostOf returns the host that has an address, or nil.
func (n *Network) HostOf(address string) *Host {
	at, _ := netip.ParseAddrPort(address)
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hosts[at.Addr()]
}

// freePort returns a port that h does not listen on.
func (h *Host) freePort() uint16 {
	for {
		h.net.port++
		if h.net.port < firstPort {
			h.net.port = firstPort
		}
		if h.listeners[h.net.port] == nil {
			return h.net.port
		}
	}
}

// reaches reports whether data gets from h to other now.
func (h *Host) reaches(other *Host) bool {
	return !h.stalled && !other.stalled && !h.net.blocked[[2]*Host{h, other}]
}

// latency is how long data takes to another host, which may be nil.
func (h *Host) latency(other *Host) time.Duration {
	if other == nil || other == h {
		return Latency
	}
	return Latency + h.distance + other.distance
}

// Dial connects to HOST:PORT.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := h.dial(ctx, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return c, nil
}

// DialContext is Dial with the signature that http.Transport needs.
func (h *Host) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return h.Dial(ctx, address)
}

func (h *Host) dial(ctx context.Context, address string) (*conn, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}

	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	peer := n.hosts[at.Addr()]
	answered := time.Now().Add(2*h.latency(peer) + h.backlog()) // the handshake takes a round trip
	for {
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case h.state != running:
			return nil, syscall.ENETDOWN
		case time.Now().Before(answered):
			n.wait(&n.changed, answered, ctx.Done())
		case peer == nil:
			return nil, syscall.ECONNREFUSED
		case peer.state == poweredOff || !h.reaches(peer) || !peer.reaches(h): // the handshake gets no answer until the fault ends
			n.wait(&n.changed, time.Time{}, ctx.Done())
		default:
			l := peer.listeners[at.Port()]
			if l == nil || len(l.pending) == backlog {
				return nil, syscall.ECONNREFUSED
			}
			near, far := connect(h, peer, netip.AddrPortFrom(h.ip, h.freePort()), at)
			l.pending = append(l.pending, far)
			l.changed.notify()
			return near, nil
		}
	}
}

// Listen opens a port. 0 means any free one.
func (h *Host) Listen(port uint16) (net.Listener, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if port == 0 {
		port = h.freePort()
	}
	if h.listeners[port] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRINUSE}
	}
	l := &listener{host: h, port: port}
	h.listeners[port] = l
	return l, nil
}

type listener struct {
	host    *Host
	port    uint16
	pending []*conn
	closed  bool
	changed signal
}

func (l *listener) Addr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(l.host.ip, l.port))
}

func (l *listener) Accept() (net.Conn, error) {
	n := l.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for !l.closed && len(l.pending) == 0 {
		n.wait(&l.changed, time.Time{}, nil)
	}
	if l.closed {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	c := l.pending[0]
	l.pending = l.pending[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	if l.host.listeners[l.port] == l {
		delete(l.host.listeners, l.port)
	}
	for _, c := range l.pending {
		c.close()
	}
	l.closed = true
	l.pending = nil
	l.changed.notify()
	return nil
}

// signal wakes the goroutines that wait for a change. Unlike with sync.Cond, they can wait for a time or a context as well.
type signal struct{ c chan struct{} }

func (s *signal) notify() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// wait releases n.mu until s is notified, the deadline passes, or done is closed. A zero deadline means none.
func (n *Network) wait(s *signal, until time.Time, done <-chan struct{}) {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	changed := s.c
	n.mu.Unlock()
	defer n.mu.Lock()

	var timeout <-chan time.Time
	if !until.IsZero() {
		t := time.NewTimer(time.Until(until))
		defer t.Stop()
		timeout = t.C
	}
	select {
	case <-changed:
	case <-timeout:
	case <-done:
	}
}
