package transport

import (
	"errors"
	"net"
	"syscall"
	"time"

	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/stall"
)

const (
	drainInterval  = 50 * time.Millisecond // after a gap, until what was sent during it has come, and was read
	maxDrainChecks = 20                    // times settling: a connection that is never empty for so long ends
)

var errStalled = errors.New("this process was paused; reconnect")

// trackInbound enters a connection on which requests come, until the function that it returns is called.
func (t *Transport) trackInbound(c *conn) (untrack func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inbound[c] = struct{}{}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.inbound, c)
	}
}

// AfterGap has the connections on which requests come taken for new again, once all that was sent before the end of the last
// gap has been read (TRANSPORT9). If the machine slept they end instead: other machines repeat for long what it did not hear.
func (t *Transport) AfterGap(slept bool) {
	t.spawn(func() {
		for try := 1; ; try++ {
			select {
			case <-time.After(drainInterval):
			case <-t.ctx.Done():
				return
			}
			if t.checkDrained(slept || try == maxDrainChecks) {
				return
			}
		}
	})
}

// checkDrained takes the empty connections for new, ends the others if end is set, and says whether there are none left.
func (t *Transport) checkDrained(force bool) (all bool) {
	now := t.cfg.Gap.Now()
	var stale []*conn
	t.mu.Lock()
	for c := range t.inbound {
		if t.cfg.Gap.Stood(c.earliestRequest()) {
			stale = append(stale, c)
		}
	}
	t.mu.Unlock()
	all = true
	for _, c := range stale {
		switch {
		case force:
			c.close(errStalled)
		case hasUnread(c.nc):
			all = false
		default:
			c.since.Store(int64(now))
		}
	}
	return all
}

// earliestRequest is when the requests of a connection can have come at the earliest.
func (c *conn) earliestRequest() stall.Moment { return stall.Moment(c.since.Load()) }

// hasUnread says whether bytes have come that nobody has read.
func hasUnread(nc net.Conn) bool {
	if s, ok := nc.(interface{ NetConn() net.Conn }); ok { // TLS
		nc = s.NetConn()
	}
	sc, ok := nc.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return false
	}
	n := 0
	_ = raw.Control(func(fd uintptr) { n, _ = platform.Unread(fd) }) // a closed one has none
	return n > 0
}
