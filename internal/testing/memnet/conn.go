package memnet

import (
	"bytes"
	"cmp"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	window     = 4 << 20  // bytes that one direction of a connection buffers before Write blocks
	maxSegment = 64 << 10 // bytes that arrive at once
)

// stream is one direction of a connection.
type stream struct {
	from, to *Host
	segments []segment // the data that was written and is not yet read, oldest first
	size     int       // the bytes in segments
	sent     time.Time // when the last segment leaves the sender; in the future if it waits for bandwidth
	ended    bool      // the writer has closed; the reader gets EOF after the segments
	refused  bool      // the reader has closed; writes fail
	resetAt  time.Time // if not zero, the stream is silent until then, and broken afterwards

	readable, writable signal
}

// segment is a part of a stream's data, with the time from which the reader can see it.
type segment struct {
	data    []byte
	arrives time.Time
}

func (s *stream) notify() {
	s.readable.notify()
	s.writable.notify()
}

// flows reports whether the stream passes data now, and with it the news that an end has closed.
func (s *stream) flows() bool { return s.resetAt.IsZero() && s.from.reaches(s.to) }

// conn is one end of a connection. It reads from the stream in, and writes to out.
type conn struct {
	host          *Host
	in, out       *stream
	local, remote net.Addr
	closed        bool

	readDeadline, writeDeadline time.Time
}

// connect returns the two ends of a new connection from a to b.
func connect(a, b *Host, from, to netip.AddrPort) (near, far *conn) {
	up, down := &stream{from: a, to: b}, &stream{from: b, to: a}
	near = &conn{
		host:   a,
		in:     down,
		out:    up,
		local:  net.TCPAddrFromAddrPort(from),
		remote: net.TCPAddrFromAddrPort(to),
	}
	far = &conn{
		host:   b,
		in:     up,
		out:    down,
		local:  near.remote,
		remote: near.local,
	}
	a.conns[near] = struct{}{}
	b.conns[far] = struct{}{}
	return near, far
}

// failure returns the error that ends a read or write of s at this moment, or nil.
func (c *conn) failure(op string, s *stream, deadline, now time.Time) error {
	var err error
	switch {
	case c.closed:
		err = net.ErrClosed
	case reached(deadline, now):
		err = os.ErrDeadlineExceeded
	case reached(s.resetAt, now):
		err = syscall.ECONNRESET
	case s.refused && s.flows():
		err = syscall.EPIPE
	default:
		return nil
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

func (c *conn) Read(p []byte) (n int, err error) {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	s := c.in
	for {
		now := time.Now()
		if err := c.failure("read", s, c.readDeadline, now); err != nil || len(p) == 0 {
			return 0, err
		}

		// Return the data that has arrived. If there is none, sleep until the next segment arrives or something changes.
		until := earlier(c.readDeadline, s.resetAt)
		if s.flows() {
			n = s.take(p, now)
			switch {
			case n > 0:
				return n, nil
			case len(s.segments) > 0:
				until = earlier(until, s.segments[0].arrives)
			case s.ended:
				return 0, io.EOF
			}
		}
		c.host.net.wait(&s.readable, until, nil)
	}
}

// take moves the bytes that have arrived into p.
func (s *stream) take(p []byte, now time.Time) (n int) {
	for n < len(p) && len(s.segments) > 0 && reached(s.segments[0].arrives, now) {
		first := &s.segments[0]
		k := copy(p[n:], first.data)
		n += k
		first.data = first.data[k:]
		if len(first.data) == 0 {
			first.data = nil
			s.segments = s.segments[1:]
		}
	}
	if n > 0 {
		s.size -= n
		s.writable.notify()
	}
	return n
}

func (c *conn) Write(p []byte) (n int, err error) {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	s := c.out
	for {
		now := time.Now()
		if err := c.failure("write", s, c.writeDeadline, now); err != nil {
			return n, err
		}

		space, later := s.space(now)
		k := min(len(p)-n, space)
		if k > 0 {
			s.put(p[n:n+k], now)
			n += k
		}
		if n == len(p) {
			return n, nil
		}
		if k == 0 {
			c.host.net.wait(&s.writable, earlier(later, earlier(c.writeDeadline, s.resetAt)), nil)
		}
	}
}

// space returns how many bytes put may get now. If the queue of a Link is full, later is when it has space again.
func (s *stream) space(now time.Time) (n int, later time.Time) {
	l := s.lane()
	if l == nil {
		return window - s.size, time.Time{}
	}
	if later := l.free.Add(-l.timeFor(linkQueue)); later.After(now) {
		return 0, later
	}
	return min(window-s.size, l.Burst), time.Time{}
}

// put sends bytes after those that are still waiting for bandwidth.
func (s *stream) put(p []byte, now time.Time) {
	if len(s.segments) == 0 { // otherwise the reader already waits for an earlier segment
		s.readable.notify()
	}
	if s.sent.Before(now) { // the link is idle, so sending starts now, or occasionally after a random delay
		s.sent = now
		if most := s.from.net.Jitter; most > 0 && rand.IntN(50) == 0 {
			s.sent = now.Add(rand.N(most))
		}
	}

	for data := range slices.Chunk(bytes.Clone(p), maxSegment) {
		rate := cmp.Or(s.to.inbound, s.from.net.bandwidth) // the receiver's throttle overrides the bandwidth
		if l := s.lane(); l != nil {
			s.sent = l.carry(len(data), s.sent)
		} else if rate > 0 {
			s.sent = s.sent.Add(time.Duration(len(data)) * time.Second / time.Duration(rate))
		}
		s.segments = append(s.segments, segment{data: data, arrives: s.sent.Add(s.from.latency(s.to))})
	}
	s.size += len(p)
}

func (c *conn) Close() error {
	c.change(c.close)
	return nil
}

// close requires the network's lock.
func (c *conn) close() {
	c.closed = true
	c.in.refused = true
	c.out.ended = true
	delete(c.host.conns, c)
	c.in.notify()
	c.out.notify()
}

// change runs f under the network's lock.
func (c *conn) change(f func()) {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	f()
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // it cannot fail
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.change(func() {
		c.readDeadline = t
		c.in.readable.notify()
	})
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.change(func() {
		c.writeDeadline = t
		c.out.writable.notify()
	})
	return nil
}

// reached reports whether t has come. The zero time never comes.
func reached(t, now time.Time) bool { return !t.IsZero() && !now.Before(t) }

// earlier returns the earlier of two times, where the zero time means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || reached(b, a) {
		return b
	}
	return a
}
