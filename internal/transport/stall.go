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
	settling = 50 * time.Millisecond // after a gap, until what was sent during it has come, and was read
	settled  = 20                    // times settling: a connection that is never empty for so long ends
)

var errStood = errors.New("this process was paused; reconnect")

// asking enters a connection on which requests come, until the function that it returns is called.
func (t *Transport) asking(c *conn) (ended func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.asked[c] = struct{}{}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.asked, c)
	}
}

// AfterGap has the connections on which requests come taken for new again, once all that was sent before the end of the last
// gap has been read (TRANSPORT9). If the machine slept they end instead: other machines repeat for long what it did not hear.
func (t *Transport) AfterGap(slept bool) {
	t.spawn(func() {
		for try := 1; ; try++ {
			select {
			case <-time.After(settling):
			case <-t.ctx.Done():
				return
			}
			if t.settle(slept || try == settled) {
				return
			}
		}
	})
}

// settle takes the empty connections for new, ends the others if end is set, and says whether there are none left.
func (t *Transport) settle(end bool) (all bool) {
	now := t.cfg.Gap.Now()
	var late []*conn
	t.mu.Lock()
	for c := range t.asked {
		if t.cfg.Gap.Stood(c.asksSince()) {
			late = append(late, c)
		}
	}
	t.mu.Unlock()
	all = true
	for _, c := range late {
		switch {
		case end:
			c.close(errStood)
		case unread(c.nc):
			all = false
		default:
			c.since.Store(int64(now))
		}
	}
	return all
}

// asksSince is when the requests of a connection can have come at the earliest.
func (c *conn) asksSince() stall.Moment { return stall.Moment(c.since.Load()) }

// unread says whether bytes have come that nobody has read.
func unread(nc net.Conn) bool {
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
