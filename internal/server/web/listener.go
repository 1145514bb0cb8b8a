package web

import (
	"cmp"
	"net"
	"sync"
	"time"

	"dmalloc/internal/sys/deadpeer"
	"dmalloc/internal/sys/wait"
)

const (
	// connectionGrace is how long a connection is safe from eviction, so that it can complete a handshake and a request header, or
	// deliver the end of a response.
	connectionGrace = 250 * time.Millisecond
	// anonymousDivisor sets the fraction of the connections (1/8) that callers without a token keep when others compete for them.
	anonymousDivisor = 8
)

// limitListener is a listener with a limit on its connections. At the limit it closes one that has no request in progress (WEB11).
// Connections that carry a stream do not count, because streams have limits of their own.
type limitListener struct {
	net.Listener
	limit    int
	messages net.Listener  // the node's other port, which is named to clients that use the wrong one
	freed    chan struct{} // signalled when a connection stops counting
	closed   chan struct{}
	once     sync.Once

	mu      sync.Mutex               // guards counted; it is taken before the mutex of a connection
	counted map[*connection]struct{} // the connections that count towards the limit
}

func newLimitListener(l net.Listener, limit int, messages net.Listener) *limitListener {
	return &limitListener{
		Listener: l,
		limit:    limit,
		messages: messages,
		freed:    make(chan struct{}, 1),
		closed:   make(chan struct{}),
		counted:  map[*connection]struct{}{},
	}
}

// Accept returns the next connection once there is room for it. Later ones wait in the system's queue.
func (l *limitListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	for !l.makeRoom() {
		select {
		case <-l.freed:
		case <-time.After(connectionGrace / 8): // nothing signals the end of a connection's grace period, so poll
		case <-l.closed:
			_ = raw.Close() // nothing was read from it
			return nil, net.ErrClosed
		}
	}
	c := &connection{
		Conn:     raw,
		listener: l,
		unwatch:  deadpeer.Watch(raw),
		address:  networkOf(raw.RemoteAddr()),
		since:    time.Now(),
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counted[c] = struct{}{}
	return c, nil
}

func (l *limitListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// makeRoom closes connections until another one fits. It reports false if none can be closed yet.
func (l *limitListener) makeRoom() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.counted) >= l.limit {
		c := l.victim()
		if c == nil {
			return false
		}
		if c.evict() { // fails if a request has just begun on it; victim then chooses another
			delete(l.counted, c)
		}
	}
	return true
}

// victim chooses the connection to close, or returns nil. While callers without a token hold more than their fraction of the
// connections, it considers only theirs. It prefers the token with the most connections, then the address with the most, and then
// the connection that has been unused longest.
func (l *limitListener) victim() *connection {
	type candidate struct {
		conn  *connection
		who   identity
		since time.Time
	}

	var candidates []candidate
	byToken := map[*credential]int{}
	byCaller := map[identity]int{}
	now := time.Now()
	for c := range l.counted {
		who, since, evictable := c.state(now)
		byToken[who.token]++
		byCaller[who]++
		if evictable {
			candidates = append(candidates, candidate{c, who, since})
		}
	}

	outranks := func(a, b candidate) bool {
		return cmp.Or(
			byToken[a.who.token]-byToken[b.who.token],
			byCaller[a.who]-byCaller[b.who],
			b.since.Compare(a.since),
		) > 0
	}
	onlyAnonymous := byToken[nil] > max(1, l.limit/anonymousDivisor) // nil: the connection has had no admitted request
	var best candidate
	for _, x := range candidates {
		if onlyAnonymous && x.who.token != nil {
			continue
		}
		if best.conn == nil || outranks(x, best) {
			best = x
		}
	}
	return best.conn
}

// update calls change under the connection's lock. Afterwards, the connection counts towards the limit only if it is open and
// carries no stream.
func (l *limitListener) update(c *connection, change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()

	change()
	if !c.closed && c.streams == 0 {
		l.counted[c] = struct{}{}
		return
	}
	delete(l.counted, c)
	wait.Signal(l.freed)
}
