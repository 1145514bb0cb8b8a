//go:build linux

package mapd

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// Chunks of private heaps lie in numbered slots with other nodes. Each request has an answer: a byte that is 0 if it was done, and
// for get the chunk.
//
//	u8 what    u32 slot, or a count for drop    the chunk for put, the slots for drop
const (
	stashPut = iota
	stashGet
	stashDrop
)

const (
	maxSlots   = 1 << 25
	maxDropped = chunkSize / 4
	// forgetTime is how long chunks are kept for a node that is not heard of.
	forgetTime = time.Hour
)

// stash keeps chunks for other nodes.
type stash struct {
	w    *worker
	full atomic.Bool // this machine is short of memory itself

	mu sync.Mutex // guards what follows
	of map[message.NodeID]*stashed
}

type stashed struct {
	file    memfile.File
	session uint64
	conn    net.Conn // the newest: a request that was given up on an older one must not come late
	heard   time.Time
}

func newStash(w *worker) *stash { return &stash{w: w, of: map[message.NodeID]*stashed{}} }

func (s *stash) bytes() (n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.of {
		n += uint64(x.file.Stat().Blocks) * 512
	}
	return n
}

// forget drops what is kept for the nodes that f chooses.
func (s *stash) forget(f func(message.NodeID, *stashed) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, x := range s.of {
		if f(n, x) {
			x.file.Close()
			x.conn = nil
			delete(s.of, n)
			s.w.keep(keptStash, uint64(n), nil)
		}
	}
}

func (s *stash) open(c net.Conn, h hello) *stashed {
	s.forget(func(n message.NodeID, x *stashed) bool { return n == h.From && x.session != h.Session })
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.of[h.From]
	if x == nil {
		f, err := memfile.New("dmalloc-stash", maxSlots*chunkSize)
		if err != nil {
			return nil
		}
		x = &stashed{file: f, session: h.Session}
		s.of[h.From] = x
		s.w.keep(keptStash, uint64(h.From), h.Session, int(f))
	}
	x.conn, x.heard = c, time.Now()
	return x
}

func (s *stash) serve(c net.Conn, h hello) {
	x, in, b := s.open(c, h), bufio.NewReaderSize(c, 2*chunkSize), make([]byte, 1+chunkSize)
	for x != nil {
		if _, err := io.ReadFull(in, b[:5]); err != nil {
			return
		}
		what, n := b[0], int(order.Uint32(b[1:]))
		if what > stashDrop || n >= maxSlots || what == stashDrop && n > maxDropped {
			return
		}
		body := b[1:][:[...]int{stashPut: chunkSize, stashDrop: 4 * n}[what]]
		if _, err := io.ReadFull(in, body); err != nil || s.w.cut(h.From) {
			return
		}
		size := s.do(x, c, what, n, b)
		if _, err := c.Write(b[:size]); err != nil || size == 0 {
			return
		}
	}
}

// do does a request whose body is in b[1:], and says how long the answer in b is.
func (s *stash) do(x *stashed, c net.Conn, what byte, n int, b []byte) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch b[0], x.heard = 0, time.Now(); {
	case x.conn != c:
		return 0
	case what == stashGet:
		x.file.Read(b[1:], n*chunkSize)
		return len(b)
	case what == stashDrop:
		for i := range n {
			x.file.Punch(int(order.Uint32(b[1+4*i:]))%maxSlots*chunkSize, chunkSize)
		}
	case s.full.Load() || s.w.leaving.Load():
		b[0] = 1
	default:
		x.file.Write(b[1:], n*chunkSize)
	}
	return 1
}

type peerNote struct {
	Listens string
	Session uint64
}

// peer is the stash of another node.
type peer struct {
	h       *heaps
	node    message.NodeID
	down    atomic.Int64 // since when it has not answered, in Unix nanoseconds; 0: it does
	probing atomic.Bool  // somebody looks whether it is back

	mu sync.Mutex // one request at a time; guards what follows
	peerNote
	conn net.Conn
}

var (
	errFull = errors.New("the node has no free space")
	errCut  = errors.New("the link is partitioned")
)

// ask does one request, and reads the chunk of a get into answer.
func (p *peer) ask(what byte, n int, body, answer []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.conn != nil
	err := p.try(what, n, body, answer)
	if old && (errors.Is(err, io.EOF) || errors.Is(err, unix.ECONNRESET) || errors.Is(err, unix.EPIPE)) { // it has another worker
		err = p.try(what, n, body, answer)
	}
	if err == nil || err == errFull {
		p.down.Store(0)
	} else {
		p.down.CompareAndSwap(0, time.Now().UnixNano())
	}
	return err
}

func (p *peer) try(what byte, n int, body, answer []byte) error {
	if p.h.w.cut(p.node) {
		return errCut
	}
	if err := p.connect(); err != nil {
		return err
	}
	time.Sleep(lag(p.h.w.fault(p.node)))
	head := order.AppendUint32([]byte{what}, uint32(n))
	_ = p.conn.SetDeadline(time.Now().Add(helloTime))
	_, err := (&net.Buffers{head, body}).WriteTo(p.conn)
	for _, into := range [][]byte{head[:1], answer} {
		if err == nil {
			_, err = io.ReadFull(p.conn, into)
		}
	}
	if err != nil {
		p.conn, _ = nil, p.conn.Close()
	} else if head[0] != 0 {
		return errFull
	}
	return err
}

// connect dials where the node's mapd was. If none is there, the node is asked to start one.
func (p *peer) connect() (err error) {
	if p.conn != nil {
		return nil
	}
	w, now := p.h.w, p.peerNote
	if now.Listens != "" {
		p.conn, now.Session, err = w.dial(p.node, now.Listens, true)
	}
	if p.conn == nil {
		ctx, cancel := context.WithTimeout(context.Background(), helloTime)
		defer cancel()
		var r message.MapdReport
		h, silent := w.cluster.client(ctx)
		if silent == nil {
			r, silent = h.Mapd(ctx, p.node, true, 0)
		}
		if silent != nil {
			return errors.Join(err, silent)
		}
		now.Listens = r.Listens
		if p.conn, now.Session, err = w.dial(p.node, now.Listens, true); err != nil {
			return err
		}
	}
	if now.Session != p.Session {
		p.h.strike(p.node)
	}
	p.peerNote = now
	w.keep(keptPeer, uint64(p.node), now)
	return nil
}
