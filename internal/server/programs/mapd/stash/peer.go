//go:build linux

package stash

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/nonblock"
	"dmalloc/message"
)

const (
	requestTimeout = 3 * time.Second
	maxReaders     = 8 // connections for concurrent gets
)

// ErrFull means that the node refuses new pages.
var ErrFull = errors.New("the node has no free space")

var (
	errCut     = errors.New("the link is partitioned")
	errLeaving = errors.New("the node is stopping")
)

// Location identifies the mapd of a node.
type Location struct {
	Listens string // its network address
	Session uint64 // a new session has lost all pages (STASH2)
}

// PeerHost is what a Peer needs from mapd.
type PeerHost interface {
	// Cut and Lag describe the injected faults on the link to a node.
	Cut(message.NodeID) bool
	Lag(message.NodeID) time.Duration
	// Locate asks a node to start its mapd, and returns the address at which it listens.
	Locate(ctx context.Context, n message.NodeID) (string, error)
	// DialStash connects to a node's Server, and returns its session.
	DialStash(n message.NodeID, address string) (net.Conn, uint64, error)
}

// Peer is the client of one node's Server. It is safe for concurrent use.
type Peer struct {
	Node message.NodeID

	host    PeerHost
	moved   func(before, now Location) // see NewPeer
	down    atomic.Pointer[time.Time]  // when requests began to fail; nil while the node answers
	leaving atomic.Bool                // see Leaving

	writer, readers pool // puts and drops share one connection (STASH1); gets use several

	dialing  sync.Mutex // guards location
	location Location
}

// pool is a bounded set of connections. It reuses the most recent one first, whose buffers are still in the cache.
type pool struct {
	semaphore chan struct{} // limits the connections in use
	mu        sync.Mutex
	idle      []*conn
}

type conn struct {
	net.Conn
	in   *bufio.Reader
	out  io.Writer
	head []byte // a buffer for the request, without its pages
}

// NewPeer returns a Peer for the mapd of node n. at is the last known location of that mapd, or zero. When the Peer finds the
// mapd at another address or in a new session, it calls moved before it sends a request there.
func NewPeer(host PeerHost, n message.NodeID, at Location, moved func(before, now Location)) *Peer {
	return &Peer{
		Node:     n,
		host:     host,
		location: at,
		moved:    moved,
		writer:   pool{semaphore: make(chan struct{}, 1)},
		readers:  pool{semaphore: make(chan struct{}, maxReaders)},
	}
}

// Silent reports whether the node has been failing to answer for at least d.
func (p *Peer) Silent(d time.Duration) bool {
	down := p.down.Load()
	return down != nil && time.Since(*down) >= d
}

// Put stores at most MaxPages pages, which are the concatenation of the parts.
func (p *Peer) Put(slots []uint32, parts ...[]byte) error {
	return p.call(&p.writer, request{put, slots}, parts, nil)
}

// Get reads at most MaxPages pages.
func (p *Peer) Get(slots []uint32, into []byte) error {
	return p.call(&p.readers, request{get, slots}, nil, into)
}

// Drop releases the memory of slots.
func (p *Peer) Drop(slots []uint32) error {
	for some := range slices.Chunk(slots, maxDropped) {
		if err := p.call(&p.writer, request{drop, some}, nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// Ping checks whether the node answers, and whether it is handing over. Silent and Leaving report the result. Calls must not overlap.
func (p *Peer) Ping() {
	err := p.Get(nil, nil) // a get without slots is a ping
	if err == nil || err == errLeaving {
		p.leaving.Store(err == errLeaving)
	}
}

// Leaving reports whether the node was handing over when it last answered a Ping.
func (p *Peer) Leaving() bool { return p.leaving.Load() }

// AskForTime tells a node that is about to stop that its pages are still needed (STASH3). The caller repeats this, so a failure
// does not matter.
func (p *Peer) AskForTime() { _ = p.Put(nil) } // a put without slots

// Release tells the node that it may stop. If that fails, the node stops after handoverTimeout.
func (p *Peer) Release() { _ = p.call(&p.writer, request{op: drop}, nil, nil) } // a drop without slots

// call sends a request on a connection from a pool, followed by the pages in body. It reads the reply's pages into answer, and
// records whether the node answered.
func (p *Peer) call(from *pool, q request, body [][]byte, answer []byte) (err error) {
	from.semaphore <- struct{}{} // the wait is bounded, because each request has a deadline
	defer func() { <-from.semaphore }()

	for retry := true; retry; {
		c := from.take() // nil if no connection is idle; exchange then makes one
		reused := c != nil
		c, err = p.exchange(c, q, body, answer)
		if c != nil {
			from.give(c)
		}
		// An idle connection breaks if the node's worker or machine was restarted. So if a reused connection has failed (c is
		// nil) other than by a timeout, try another.
		retry = reused && c == nil && !errors.Is(err, os.ErrDeadlineExceeded)
	}

	answered := err == nil || err == ErrFull || err == errLeaving
	if answered {
		p.down.Store(nil)
	} else {
		p.down.CompareAndSwap(nil, new(time.Now()))
	}
	return err
}

func (s *pool) take() (c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.idle); n > 0 {
		c = s.idle[n-1]
		s.idle = s.idle[:n-1]
	}
	return c
}

func (s *pool) give(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = append(s.idle, c)
}

// exchange sends a request on c, or on a new connection if c is nil. It returns the connection if that can be used again.
func (p *Peer) exchange(c *conn, q request, body [][]byte, answer []byte) (_ *conn, err error) {
	if p.host.Cut(p.Node) {
		return c, errCut
	}
	if c == nil {
		if c, err = p.connect(); err != nil {
			return nil, err
		}
	}

	time.Sleep(p.host.Lag(p.Node)) // an injected delay
	c.head = q.append(c.head[:0])
	_ = c.SetDeadline(time.Now().Add(requestTimeout)) // it fails only on a closed connection, and so does the write
	if body == nil {
		_, err = c.out.Write(c.head)
	} else {
		all := append(net.Buffers{c.head}, body...)
		_, err = all.WriteTo(c.Conn)
	}

	var status byte
	if err == nil {
		status, err = c.in.ReadByte()
	}
	if err == nil { // only a get has pages in its reply; answer is empty otherwise
		_, err = io.ReadFull(c.in, answer)
	}
	switch {
	case err != nil:
		_ = c.Close()
		return nil, err
	case status == statusLeaving:
		return c, errLeaving
	case status != statusOK:
		return c, ErrFull
	}
	return c, nil
}

// connect dials the last known address. If no mapd answers there, it asks the node to start one.
func (p *Peer) connect() (_ *conn, err error) {
	p.dialing.Lock()
	defer p.dialing.Unlock()

	var c net.Conn
	now := p.location
	if now.Listens != "" {
		c, now.Session, err = p.host.DialStash(p.Node, now.Listens)
	}
	if c == nil {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		var locateErr error
		now.Listens, locateErr = p.host.Locate(ctx, p.Node)
		if locateErr != nil {
			return nil, errors.Join(err, locateErr)
		}
		if c, now.Session, err = p.host.DialStash(p.Node, now.Listens); err != nil {
			return nil, err
		}
	}

	if now != p.location {
		p.moved(p.location, now)
		p.location = now
	}
	stream := nonblock.Wrap(c)
	return &conn{Conn: c, in: bufio.NewReaderSize(stream, 1+pageSize), out: stream}, nil
}
