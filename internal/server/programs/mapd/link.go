//go:build linux

package mapd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"

	"dmalloc/certs"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/programs/coherence"
	"dmalloc/internal/sys/deadpeer"
	"dmalloc/internal/sys/nonblock"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// Workers exchange the messages of the coherence protocol over dedicated TCP connections, called links. They do not use the
// nodes' transport. The goroutine that reads a link also handles its messages. Each side of a connection first sends a hello,
// and frames then flow from the dialer to the listener only:
//
//	u32 length of the rest    u64 address and u64 token of the mapping    a coherence.Message

var order = binary.LittleEndian

// hello identifies the two ends of a connection between workers.
type hello struct {
	Magic    [4]byte
	Cluster  [16]byte
	From, To message.NodeID
	Session  uint64 // identifies the run of the sender's supervisor
	Stash    bool   // the connection is not a link, but carries pages of private heaps (package stash)
}

const (
	handshakeTimeout = 3 * time.Second
	frameHead        = 20                    // bytes: the length, the address and the token
	maxQueued        = 256 << 20             // bytes per link; a link that exceeds this is closed
	retransmitDelay  = 20 * time.Millisecond // the simulated cost of a dropped packet
)

var (
	helloMagic = [4]byte{'M', 'A', 'P', 1}
	// challengeMagic marks a hello whose Session is a challenge of package auth. The real hello follows a correct answer.
	challengeMagic = [4]byte{'M', 'A', 'P', '?'}
)

var errWrongPeer = errors.New("connected to an unexpected mapd")

// hello returns this worker's hello for a connection to a node.
func (w *worker) hello(to message.NodeID, stash bool) hello {
	h := hello{Magic: helloMagic, From: w.self.Node, To: to, Session: w.self.Session, Stash: stash}
	copy(h.Cluster[:], w.config.Load().Cluster)
	return h
}

// binding ties a proof of package auth to the dialer's hello.
func (h hello) binding() []byte {
	b, _ := binary.Append(nil, order, h) // a hello has a fixed size
	return b
}

// checkHello checks that a hello is for this node and, with certificates, from the node that it names.
func (w *worker) checkHello(c net.Conn, h hello) error {
	own := w.hello(0, false) // the arguments do not affect the fields that are compared below
	sameCluster := h.Magic == own.Magic && h.Cluster == own.Cluster
	if !sameCluster || h.To != own.From || h.From >= message.MaxNodes {
		return errWrongPeer
	}
	if s, ok := c.(*tls.Conn); ok {
		certified, err := certs.NodeIDOf(s.ConnectionState().PeerCertificates[0])
		if err != nil || certified != h.From {
			return errWrongPeer
		}
	}
	return nil
}

// greet is the dialer's side of the handshake. It returns the listener's hello.
//
// Without certificates, a listener challenges a dialer that w.guard does not trust to prove that it knows a key. In a cluster
// without tokens, nobody can.
func (w *worker) greet(c net.Conn, own hello) (h hello, err error) {
	deadlineErr := c.SetDeadline(time.Now().Add(handshakeTimeout))
	writeErr := binary.Write(c, order, own)
	if err := errors.Join(deadlineErr, writeErr); err != nil {
		return h, err
	}

	err = binary.Read(c, order, &h)
	switch {
	case err != nil:
	case h.Magic == challengeMagic:
		if err = auth.Prove(c, w.guard.Keys(), h.Session, own.binding()); err == nil {
			err = binary.Read(c, order, &h)
		}
	default: // the listener sent no challenge, so it has proved no key
		err = w.guard.CheckListener(c)
	}
	if err != nil {
		return h, err
	}
	return h, errors.Join(w.checkHello(c, h), c.SetDeadline(time.Time{}))
}

// admit is the listener's side of the handshake. It returns the dialer's hello.
func (w *worker) admit(c net.Conn) (h hello, err error) {
	deadlineErr := c.SetDeadline(time.Now().Add(handshakeTimeout))
	readErr := binary.Read(c, order, &h)
	if err := errors.Join(deadlineErr, readErr); err != nil {
		return h, err
	}
	if err := w.checkHello(c, h); err != nil {
		return h, err
	}

	if !w.guard.Trusts(c) {
		challenge := hello{Magic: challengeMagic, Session: auth.NewChallenge()}
		if err := binary.Write(c, order, challenge); err != nil {
			return h, err
		}
		if err := w.guard.Verify(c, challenge.Session, h.binding()); err != nil {
			return h, err
		}
	}

	writeErr := binary.Write(c, order, w.hello(h.From, h.Stash))
	return h, errors.Join(writeErr, c.SetDeadline(time.Time{}))
}

// dial connects to the mapd of a node, and returns the connection and that mapd's session.
func (w *worker) dial(to message.NodeID, address string, stash bool) (net.Conn, uint64, error) {
	c, err := net.DialTimeout("tcp", address, handshakeTimeout)
	if err != nil {
		return nil, 0, err
	}
	deadpeer.Watch(c) // makes the connection fail if the peer's machine dies
	if w.certs != nil {
		config := w.certs.Client().Clone()
		config.ServerName, _, _ = net.SplitHostPort(address)
		c = tls.Client(c, config)
	}

	h, err := w.greet(c, w.hello(to, stash))
	if err != nil || h.From != to {
		_ = c.Close()
		return nil, 0, cmp.Or(err, errWrongPeer)
	}
	return c, h.Session, nil
}

// servePeer serves a connection from another worker, which carries either stash requests or the frames of a link.
func (w *worker) servePeer(raw net.Conn) {
	defer deadpeer.Watch(raw)() // starts the watch now, and stops it on return
	c := raw
	if w.certs != nil {
		c = tls.Server(raw, w.certs.Server())
	}

	// pending limits the connections that have not completed their handshake.
	w.pending.Add(raw)
	h, err := w.admit(c)
	w.pending.Remove(raw)

	switch {
	case err != nil:
	case h.Stash:
		w.stash.Serve(c, h.From, h.Session)
	default:
		readFrames(nonblock.Wrap(c), func(a message.Addr, token uint64, x coherence.Message, more bool) {
			if m := w.memory(a); m != nil && m.Token == token { // otherwise the frame is for a mapping that this node has left
				// Send the replies now, unless this message is about a single page and another follows. In that case, the replies
				// stay buffered, and share one write with those to the next message.
				flush := !more || x.Pages > 1
				m.run(func() { m.receive(h.From, x) }, flush)
			}
		})
	}
}

// readFrames calls f for each frame, until the connection ends or a frame is malformed. more means that the next frame has
// arrived in full, and is for the same memory.
func readFrames(c io.Reader, f func(a message.Addr, token uint64, x coherence.Message, more bool)) {
	var body bytes.Buffer // grows as data arrives, because the declared length is untrusted
	r := bufio.NewReaderSize(c, 128<<10)
	in := &io.LimitedReader{R: r}
	head := make([]byte, frameHead)
	for {
		if _, err := io.ReadFull(in.R, head); err != nil || order.Uint32(head) > maxQueued {
			return
		}

		body.Reset()
		// The declared length includes the address and the token, which are already read.
		in.N = int64(order.Uint32(head)) - (frameHead - 4)
		if _, err := body.ReadFrom(in); err != nil || in.N != 0 {
			return
		}
		x, err := coherence.Parse(body.Bytes())
		if err != nil {
			return
		}

		next, _ := r.Peek(r.Buffered()) // only what is buffered, so it does not block
		sameMemory := len(next) >= frameHead && bytes.Equal(next[4:frameHead], head[4:])
		more := sameMemory && uint64(len(next)-4) >= uint64(order.Uint32(next))
		address := message.Addr(order.Uint64(head[4:]))
		token := order.Uint64(head[12:])
		f(address, token, x, more)
	}
}

func appendFrame(b []byte, a message.Addr, token uint64, x *coherence.Message) []byte {
	at := len(b)
	b = append(b, 0, 0, 0, 0) // the length, which is filled in below
	b = order.AppendUint64(b, uint64(a))
	b = order.AppendUint64(b, token)
	b = x.Append(b)
	order.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}

// links has one link to each worker that shares a memory with this one.
type links struct {
	w   *worker
	mu  sync.Mutex       // guards all, and each link's users
	all map[string]*link // by the peer's listening address
}

// link is an outgoing connection to another worker. A broken link discards all further messages, so none is delivered after a
// lost one. A memory gets a new link in its next epoch.
//
// Sending never blocks the caller. A frame passes through up to three stages:
//
//	put    appends it to next
//	flush  writes next straight to the socket if it can, and moves what is left to queue
//	run    the link's goroutine, which connects and then writes the queue; it may block
type link struct {
	w          *worker
	to         message.Mapper  // the peer: its node, its listening address and its session
	users      int             // the memories that use it; take and give count them
	ctx        context.Context // canceled when the link breaks
	disconnect context.CancelFunc
	wake       chan struct{} // tells run that queue has grown; capacity 1

	mu       sync.Mutex      // guards what follows
	raw      syscall.RawConn // for flush's direct writes; nil with TLS, and until connected
	next     []byte          // frames that have not been flushed
	deferred time.Time       // when deferFlush began to hold next back for another message; zero if it is not held back
	queue    []queuedWrite   // frames that were flushed, but are left for run to write
	queued   int             // the bytes in queue, and those that run has taken from it but not yet written
}

type queuedWrite struct {
	bytes []byte
	due   time.Time // an injected fault may delay the write until then
}

// take returns the link to a worker, and replaces one that is broken or outdated. The caller releases it with give.
func (s *links) take(to message.Mapper) *link {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.all[to.Listens]
	if l == nil || l.ctx.Err() != nil || l.to.Session != to.Session {
		l = &link{w: s.w, to: to, wake: make(chan struct{}, 1)}
		l.ctx, l.disconnect = context.WithCancel(context.Background())
		if s.all == nil {
			s.all = map[string]*link{}
		}
		s.all[to.Listens] = l
		go l.run() // ends when the link breaks or its last user releases it
	}
	l.users++
	return l
}

// give releases links, and disconnects those that have no other user.
func (s *links) give(all map[message.NodeID]*link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range all {
		l.users--
		if l.users == 0 {
			l.disconnect()
			if s.all[l.to.Listens] == l {
				delete(s.all, l.to.Listens)
			}
		}
	}
}

// flushDeferred sends the frames that deferFlush has held back for at least nonblock.PollTime. If all is set, it sends all of
// them.
func (s *links) flushDeferred(all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.all {
		l.mu.Lock()
		due := !l.deferred.IsZero() && (all || time.Since(l.deferred) >= nonblock.PollTime)
		l.mu.Unlock()
		if due {
			l.flush()
		}
	}
}

// deferFlush lets the buffered frames wait briefly for the next message, which saves a packet. It starts the worker's poller
// (Expect), which calls flushDeferred if no message follows. deferFlush returns false if the poller is not available, and the
// caller must then flush.
func (l *link) deferFlush() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.deferred.IsZero() {
		l.deferred = time.Now()
	}
	return l.w.Expect()
}

// put buffers a message until the next flush.
func (l *link) put(a message.Addr, token uint64, x *coherence.Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next = appendFrame(l.next, a, token, x)
}

// flush sends the buffered frames without blocking. If the socket has space, it writes directly and wakes no other goroutine.
func (l *link) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()

	b := l.next
	fault := l.w.fault(l.to.Node)
	l.next = b[:0]
	l.deferred = time.Time{}
	if len(b) == 0 || l.ctx.Err() != nil {
		return
	}

	if l.raw != nil && l.queued == 0 && fault == (faults.Link{}) { // plain TCP, with no earlier data waiting and no injected fault
		_ = l.raw.Write(func(fd uintptr) bool { // after an error, b is queued, and run meets the same error
			b = b[nonblock.TryWrite(fd, b):]
			return true
		})
	}
	if len(b) == 0 {
		return
	}

	// Leave the rest to the link's goroutine.
	l.queued += len(b)
	if l.queued > maxQueued {
		l.disconnect()
	}
	l.queue = append(l.queue, queuedWrite{bytes: bytes.Clone(b), due: time.Now().Add(lag(fault))})
	wait.Signal(l.wake)
}

// lag returns the delay that an injected fault adds to a TCP connection. TCP retransmits a dropped packet, so each simulated drop
// only adds a delay.
func lag(f faults.Link) time.Duration {
	for f.Drop < 1 && rand.Float64() < f.Drop {
		f.Delay += retransmitDelay
	}
	return f.Delay
}

// Cut reports whether an injected fault has cut the link to a node.
func (w *worker) Cut(to message.NodeID) bool {
	f := w.fault(to)
	return f.Cut || f.Drop >= 1
}

// run connects to the peer, and then writes queued frames until the link breaks.
func (l *link) run() {
	defer l.disconnect()

	const forStash = false
	c, _, err := l.w.dial(l.to.Node, l.to.Listens, forStash)
	for err != nil { // retrying is safe, because no message has been lost yet
		if !wait.Sleep(l.ctx, tickInterval) {
			return
		}
		c, _, err = l.w.dial(l.to.Node, l.to.Listens, forStash)
	}

	context.AfterFunc(l.ctx, func() { _ = c.Close() })
	go func() { // the peer sends nothing, so this only detects a closed connection
		_, _ = c.Read(make([]byte, 1))
		l.disconnect()
	}()

	l.mu.Lock()
	if plain, ok := c.(*net.TCPConn); ok {
		l.raw, _ = plain.SyscallConn()
	}
	l.mu.Unlock()

	for l.drain(c) {
		select {
		case <-l.wake:
		case <-l.ctx.Done():
			return
		}
	}
}

// drain writes the queued frames. It returns false if the link is broken.
func (l *link) drain(c net.Conn) bool {
	l.mu.Lock()
	queue := l.queue
	l.queue = nil
	l.mu.Unlock()

	for _, p := range queue {
		// Simulate the injected faults: a delay, and a cut link, over which TCP would keep retransmitting.
		time.Sleep(time.Until(p.due))
		for l.w.Cut(l.to.Node) {
			if !wait.Sleep(l.ctx, retransmitDelay) {
				return false
			}
		}
		if _, err := c.Write(p.bytes); err != nil {
			return false
		}
		l.mu.Lock()
		l.queued -= len(p.bytes)
		l.mu.Unlock()
	}
	return true
}
