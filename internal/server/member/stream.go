package member

import (
	"io"
	"net"
	"os"
	"sync"
	"time"

	"dmalloc/message"
)

// stream is one side of a question and its answer: a net.Conn on which each side writes one message.
type stream struct {
	self, peer message.NodeID
	send       func([]byte) error // carries the one message that is written
	onClose    func()             // forgets the stream; called once

	mu            sync.Mutex    // guards what follows
	changed       chan struct{} // closed, and made anew, when something changes for a waiting Read
	in            []byte
	arrived       bool
	wrote         bool
	closed        bool
	readDeadline  time.Time
	writeDeadline time.Time
}

func newStream(self, peer message.NodeID, send func([]byte) error, onClose func()) *stream {
	return &stream{self: self, peer: peer, send: send, onClose: onClose, changed: make(chan struct{})}
}

// change wakes Read. The caller holds mu.
func (s *stream) notify() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// deliver hands over the other side's message, which is the stream's from here on.
func (s *stream) deliver(m []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.arrived {
		s.in, s.arrived = m, true
		s.notify()
	}
}

// Read waits for the other side's message and ends with io.EOF behind it.
func (s *stream) Read(p []byte) (int, error) {
	for {
		n, changed, deadline, err := s.tryRead(p)
		if changed == nil {
			return n, err
		}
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

// tryRead reads what is there. If there is nothing yet it returns what to wait for.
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

// Write carries the side's message. There is one: a second is refused.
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
	if err := s.send(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close forgets the stream. The other side is not told: it has its deadline.
func (s *stream) Close() error {
	s.mu.Lock()
	was := s.closed
	s.closed = true
	if !was {
		s.notify()
	}
	s.mu.Unlock()
	if !was {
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
