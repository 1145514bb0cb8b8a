package member

import (
	"io"
	"net"
	"os"
	"sync"
	"time"

	"dmalloc/message"
)

// stream is one end of a request-response exchange: a net.Conn on which each side writes one message.
type stream struct {
	self, peer message.NodeID
	send       func([]byte) error // transmits this side's message
	onClose    func()             // unregisters the stream; called once

	mu            sync.Mutex    // guards what follows
	changed       chan struct{} // closed and replaced to wake a blocked Read
	in            []byte        // the unread part of the peer's message
	arrived       bool          // the peer's message has arrived
	wrote         bool
	closed        bool
	readDeadline  time.Time
	writeDeadline time.Time
}

func newStream(self, peer message.NodeID, send func([]byte) error, onClose func()) *stream {
	return &stream{self: self, peer: peer, send: send, onClose: onClose, changed: make(chan struct{})}
}

// notify wakes Read. s.mu is held.
func (s *stream) notify() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// deliver makes the peer's message available to Read. It takes ownership of m.
func (s *stream) deliver(m []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.arrived {
		s.in = m
		s.arrived = true
		s.notify()
	}
}

// Read waits for the peer's message, and returns io.EOF after its last byte.
func (s *stream) Read(p []byte) (int, error) {
	for {
		n, changed, deadline, err := s.tryRead(p)
		if changed == nil { // the read is complete, or has failed
			return n, err
		}
		// Wait for a change or for the deadline. The next tryRead finds out which it was.
		var late <-chan time.Time
		var timer *time.Timer
		if !deadline.IsZero() {
			timer = time.NewTimer(time.Until(deadline))
			late = timer.C
		}
		select {
		case <-changed:
		case <-late:
		}
		if timer != nil {
			timer.Stop()
		}
	}
}

// tryRead reads without blocking. If the message has not arrived yet, it returns the channel and the deadline to wait for.
func (s *stream) tryRead(p []byte) (n int, changed <-chan struct{}, deadline time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return 0, nil, deadline, net.ErrClosed
	case len(p) == 0:
		return 0, nil, deadline, nil
	case s.arrived && len(s.in) == 0:
		return 0, nil, deadline, io.EOF
	case s.arrived:
		n = copy(p, s.in)
		s.in = s.in[n:]
		return n, nil, deadline, nil
	case !s.readDeadline.IsZero() && !time.Now().Before(s.readDeadline):
		return 0, nil, deadline, os.ErrDeadlineExceeded
	}
	return 0, s.changed, s.readDeadline, nil
}

// Write sends this side's message. A second Write fails.
func (s *stream) Write(p []byte) (int, error) {
	s.mu.Lock()
	switch {
	case s.closed:
		s.mu.Unlock()
		return 0, net.ErrClosed
	case !s.writeDeadline.IsZero() && !time.Now().Before(s.writeDeadline):
		s.mu.Unlock()
		return 0, os.ErrDeadlineExceeded
	case s.wrote || len(p) > maxMessage:
		s.mu.Unlock()
		return 0, message.Errorf(message.OutOfBounds, "a gossip stream is limited to one message of %d bytes in each direction; cannot write %d more", maxMessage, len(p))
	}
	s.wrote = true
	s.mu.Unlock()
	if err := s.send(withUnsignedCount(p)); err != nil { // the conversion lets the peer read a large table
		return 0, err
	}
	return len(p), nil
}

// Close unregisters the stream. It does not notify the peer, which relies on its deadline.
func (s *stream) Close() error {
	s.mu.Lock()
	wasOpen := !s.closed
	s.closed = true
	if wasOpen {
		s.notify()
	}
	s.mu.Unlock()

	if wasOpen {
		s.onClose()
	}
	return nil
}

func (s *stream) LocalAddr() net.Addr  { return address(s.self) }
func (s *stream) RemoteAddr() net.Addr { return address(s.peer) }

func (s *stream) SetDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readDeadline, s.writeDeadline = t, t
	s.notify()
	return nil
}

func (s *stream) SetReadDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readDeadline = t
	s.notify()
	return nil
}

func (s *stream) SetWriteDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeDeadline = t
	return nil
}
