package transport

import (
	"errors"
	"net"
	"syscall"
	"time"

	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/stall"
)

// While this process is stalled (stopped, or its machine asleep), requests pile up in its sockets. Their senders may have given
// up long ago, and executing a write that late could overwrite a newer one. The old requests cannot be told from new ones, so
// after a stall every accepted connection counts as stale until it has been seen empty (TRANSPORT9).

const (
	drainInterval  = 50 * time.Millisecond // time for data sent during a stall to arrive and be read
	maxDrainChecks = 20                    // a connection that is not empty at any of this many checks is closed
)

var errStalled = errors.New("this process was paused; reconnect")

// trackInbound registers an accepted message connection for the checks after a stall, until untrack is called.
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

// AfterStall must be called after the process has stalled. In the background, it waits until each accepted message connection has
// delivered everything that was sent before the stall ended, and then treats its requests as fresh again (TRANSPORT9). If the
// machine slept, it closes the connections instead, because other machines keep retransmitting the old data for a long time.
func (t *Transport) AfterStall(slept bool) {
	t.spawn(func() {
		for try := 1; ; try++ {
			select {
			case <-time.After(drainInterval):
			case <-t.ctx.Done():
				return
			}

			force := slept || try == maxDrainChecks
			drained := t.checkDrained(force)
			if drained {
				return
			}
		}
	})
}

// checkDrained examines the connections that are still stale from a stall. If force is set, it closes them all. Otherwise it
// marks those without unread data as fresh. It reports whether no stale connection remains.
func (t *Transport) checkDrained(force bool) (all bool) {
	now := t.cfg.Stalls.Now()
	var stale []*conn
	t.mu.Lock()
	for c := range t.inbound {
		if t.cfg.Stalls.StalledSince(c.earliestRequest()) {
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
			c.since.Store(int64(now)) // all further requests arrive after now, so earliestRequest no longer predates the stall
		}
	}
	return all
}

// earliestRequest returns the earliest time at which a request that is read from the connection can have arrived.
func (c *conn) earliestRequest() stall.Moment { return stall.Moment(c.since.Load()) }

// hasUnread reports whether the socket's receive buffer holds unread bytes.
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
	_ = raw.Control(func(fd uintptr) { n, _ = platform.Unread(fd) }) // a closed socket counts as empty
	return n > 0
}
