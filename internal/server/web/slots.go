package web

import (
	"context"
	"net"
	"sync"
)

// slots is a listener with a bound on its connections. One whose request has become a stream of documents does not count any more: those
// have a bound of their own.
type slots struct {
	net.Listener
	taken  chan struct{}
	closed chan struct{}
	once   sync.Once
}

func newSlots(l net.Listener, most int) *slots {
	return &slots{Listener: l, taken: make(chan struct{}, most), closed: make(chan struct{})}
}

func (l *slots) Accept() (net.Conn, error) {
	select {
	case l.taken <- struct{}{}:
	case <-l.closed:
		return nil, net.ErrClosed
	}
	s := &slot{of: l}
	c, err := l.Listener.Accept()
	if err != nil {
		s.give()
		return nil, err
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		return callerConn{tcp, s}, nil
	}
	return slotConn{c, s}, nil
}

func (l *slots) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// slot is the place of one connection.
type slot struct {
	of   *slots
	once sync.Once
}

func (s *slot) give() {
	if s != nil {
		s.once.Do(func() { <-s.of.taken })
	}
}

// slotConn is a connection of which nothing else is known.
type slotConn struct {
	net.Conn
	slot *slot
}

func (c slotConn) Close() error {
	defer c.slot.give()
	return c.Conn.Close()
}

// giveSlot has the connection of a request not count any more.
func giveSlot(ctx context.Context) {
	if x, ok := ctx.Value(callerKey{}).(caller); ok {
		x.slot.give()
	}
}
