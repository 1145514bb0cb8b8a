package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/sys/deadpeer"
	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// RedialWithin is the longest time that clients and nodes back off before they redial an address that refused a connection.
const RedialWithin = 500 * time.Millisecond

// redialBackoff limits the wait before a redial. Jitter shortens each wait by up to half.
var redialBackoff = backoff.Exponential{First: 20 * time.Millisecond, Max: RedialWithin}

// dialer maintains the outgoing connection of one class to a neighbor. It dials on demand. After a failure it backs off
// exponentially, and sends fail immediately in the meantime, so that callers do not wait for a dead node.
//
//	idle ──open──▶ dialing ──▶ connected ──closed──▶ backing off ──retryAt, or reset──▶ idle
//	                  └─────────closed──────────────────▲
//
// Each dial gets a new queue, which accepts frames at once and ends with the connection.
type dialer struct {
	link    *link
	class   class
	serving atomic.Int32 // connections past their handshake

	mu         sync.Mutex         // guards what follows
	queue      *queue             // nil unless connected or dialing
	disconnect context.CancelFunc // closes the connection; nil if queue is nil
	retryAt    int64              // timestamp at which the backoff ends
	failures   int                // consecutive failures
	lastErr    error              // why the last connection or dial failed

	// A client uses these fields to choose between the node's address and the seeds (fallback.go).
	reach        reach         // how the node was last reached
	recheckAt    int64         // timestamp from which recheckSeeds is due; 0 until a dial has failed
	recheckAfter time.Duration // the interval until the recheck after that one
}

// open returns the connection's send queue. If there is no connection, it starts dialing in the background.
func (o *dialer) open() (*queue, *LinkError) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queue != nil {
		return o.queue, nil
	}

	t := o.link.t
	node := o.link.node
	peer := o.link.peer.Load()
	if peer == nil || peer.Address == "" {
		return nil, unsent(node, message.Unavailable, "its address is unknown")
	}
	if wait := o.retryAt - t.now(); wait > 0 {
		remaining := time.Duration(wait).Round(time.Millisecond)
		e := unsent(node, message.Unavailable, "unreachable at %s (next attempt in %v)", peer.Address, remaining)
		e.Err = o.lastErr
		return nil, e
	}

	started := o.start(func(ctx context.Context, q *queue) { o.run(ctx, q, peer.Address) })
	if !started {
		return nil, unsent(node, message.Canceled, "the transport is closed")
	}
	return o.queue, nil
}

// start gives the dialer a new queue, which run serves in the background. It fails if the transport is closed. o.mu must be held.
func (o *dialer) start(run func(context.Context, *queue)) bool {
	t := o.link.t
	q := newQueue(t.cfg.Limits.queueSize(o.class))
	ctx, cancel := context.WithCancel(t.ctx)
	started := t.spawn(func() {
		defer cancel()
		run(ctx, q)
	})
	if !started {
		cancel()
		return false
	}
	o.queue = q
	o.disconnect = cancel
	return true
}

// connected reports whether a connection exists or is being dialed.
func (o *dialer) connected() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queue != nil
}

// Connected reports whether this side has dialed a message connection to a neighbor and completed its handshake, so that a
// request can be sent at once.
func (t *Transport) Connected(n message.NodeID) bool {
	return isNode(n) && t.link(n).dialers[classMessage].serving.Load() > 0
}

// run dials and then serves the connection until it closes.
func (o *dialer) run(ctx context.Context, q *queue, address string) {
	c, err := o.connect(ctx, address) // for a client, this may connect to a seed instead
	if err != nil {
		const wasStable = false
		o.closed(q, err, wasStable)
		o.recheckSeeds(ctx) // if the address has been failing for a while, a client tries to reach the node through a seed
		return
	}
	o.serve(ctx, q, c)
}

// dial connects to address, and requires that the node to answers there. If to is NoNode, any node will do.
func (o *dialer) dial(ctx context.Context, address string, to message.NodeID) (*conn, error) {
	t := o.link.t
	t.count(dials)
	c, _, err := t.dial(ctx, address, hello{
		from:        t.cfg.Self,
		to:          to,
		version:     t.helloVersion(o.class), // may be the cluster's format (TRANSPORT10)
		class:       o.class,
		cluster:     t.cfg.Cluster,
		incarnation: t.cfg.Incarnation,
	})
	if err != nil {
		t.count(dialsFailed)
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	return c, nil
}

// dialDirect connects to the dialer's node at its own address.
func (o *dialer) dialDirect(ctx context.Context, address string) (*conn, error) {
	c, err := o.dial(ctx, address, o.link.node)
	if err == nil {
		o.noteDirect()
	}
	return c, err
}

// noteDirect records that the node's own address works from here.
func (o *dialer) noteDirect() {
	o.setReach(reachDirect)
	o.link.t.inside.Store(true) // connect then expects the addresses of other nodes to work too
}

// serve sends the frames in q over c, until that closes. The caller must cancel ctx afterward.
func (o *dialer) serve(ctx context.Context, q *queue, c *conn) {
	t := o.link.t
	c.queue = q
	c.dialedFor = o.link
	if c.paced {
		c.startPacing()
	}
	q.peer.Store(c.link)
	o.serving.Add(1)
	defer o.serving.Add(-1)

	if t.cfg.Self == message.NoNode {
		t.spawn(func() { o.supervise(ctx, c) })
	}
	o.link.noteHeard()

	since := t.now()
	err := c.run(ctx)
	wasStable := time.Duration(t.now()-since) > time.Second
	o.closed(q, err, wasStable)
}

// closed cleans up after a failed dial or a closed connection: it starts the backoff and fails the requests in flight. wasStable
// resets the backoff to its minimum.
func (o *dialer) closed(q *queue, err error, wasStable bool) {
	t := o.link.t
	o.mu.Lock()
	if wasStable {
		o.failures = 0
	}
	delay := redialBackoff.Delay(o.failures)
	delay = delay/2 + rand.N(delay/2) // jitter, so that nodes do not redial in lockstep

	// If the queue is no longer the dialer's, the connection has been given up on purpose (challenge.go).
	// Its end is then not a failure.
	if o.queue == q {
		o.failures++
		o.lastErr = err
		o.retryAt = t.now() + int64(delay)
		o.queue = nil
		o.disconnect = nil
	}
	o.mu.Unlock()

	q.close()
	o.failRequests(q, err)
}

// failRequests fails the requests that were sent through q, which is closed. This node's requests fail locally. For a relayed
// request that never left the queue, it sends a failure frame to the source. A relayed request that did leave has an unknown
// outcome, and its sender relies on its own timeout.
func (o *dialer) failRequests(q *queue, why error) {
	t := o.link.t
	unsentIDs := map[uint64]bool{} // this node's requests that never left the queue; their errors have Sent false
	for _, request := range q.unsentRequests() {
		if request.src == t.cfg.Self {
			unsentIDs[request.id] = true
			continue
		}
		e := &LinkError{Code: message.Unavailable, Text: fmt.Sprintf("node %s is unreachable", o.link.node), Err: why}
		_ = t.forward(e.failureFrame(t.cfg.Self, request.src, request.id)) // dropped and counted if that fails, too
	}
	t.pending.failQueue(q, unsentIDs, func(to message.NodeID, sent bool) *LinkError {
		text := "the connection was lost"
		if o.link.node != to {
			text = fmt.Sprintf("the connection to the relaying node %s was lost", o.link.node)
		}
		return &LinkError{To: to, Code: message.Unavailable, Sent: sent, Text: text, Err: why}
	})
}

// lastError returns why the last connection or dial failed, or nil if none has.
func (o *dialer) lastError() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lastErr
}

// reset clears the backoff, because there is new information about the node. moved means that the node is no longer where the
// connection leads, and then reset also closes the connection.
func (o *dialer) reset(moved bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.retryAt = 0
	o.failures = 0
	if moved && o.disconnect != nil {
		o.disconnect()
	}
}

// hangUpAttempts limits the dials of an address that accepts the connection and then closes it. A load balancer does that when
// it has chosen a dead node, so the next attempt may succeed. It applies only if any node will do.
const hangUpAttempts = 6

// dial connects to address, performs the TLS handshake if TLS is configured, and exchanges hellos.
func (t *Transport) dial(ctx context.Context, address string, h hello) (*conn, listenerHello, error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Limits.Dial)
	defer cancel()
	for attempt := 1; ; attempt++ {
		c, got, err := t.dialOnce(ctx, address, h)
		hungUp := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
		anyNode := h.to == message.NoNode
		retry := hungUp && anyNode && attempt != hangUpAttempts
		if !retry {
			return c, got, err
		}
	}
}

// dialOnce is one attempt of dial.
func (t *Transport) dialOnce(ctx context.Context, address string, h hello) (*conn, listenerHello, error) {
	raw, err := t.cfg.Dial(ctx, address)
	if err != nil {
		return nil, listenerHello{}, err
	}
	deadpeer.Watch(raw) // the watch ends by itself after the connection has closed

	// Both the deadline and the end of ctx abort a handshake with a silent peer.
	_ = raw.SetDeadline(time.Now().Add(t.cfg.Limits.HandshakeTimeout))
	closed := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(closed)
		_ = raw.Close()
	})

	var got listenerHello
	nc, err := t.clientTLS(raw, address)
	if err == nil {
		got, err = t.clientHandshake(nc, h)
	}

	if !stop() { // ctx has ended, and the function above is closing the socket
		<-closed
		err = errors.Join(err, context.Cause(ctx))
	}
	if err == nil {
		err = raw.SetDeadline(time.Time{})
	}
	if err != nil {
		_ = raw.Close()
		return nil, listenerHello{}, err
	}

	c := &conn{
		t:           t,
		nc:          nc,
		node:        got.from,
		incarnation: got.incarnation,
		class:       h.class,
		link:        t.link(got.from),
		address:     address,
		paced:       got.class&offersPacing != 0,
	}
	return c, got, nil
}

// clientHandshake sends h, reads the listener's hello, and checks that the listener is the expected node of the expected cluster.
func (t *Transport) clientHandshake(nc net.Conn, h hello) (listenerHello, error) {
	h = stateFormat(h)
	h = t.offerKeys(h) // a client that has a token says so in its hello

	if _, err := nc.Write(h.frame().append(nil)); err != nil {
		return listenerHello{}, fmt.Errorf("send handshake: %w", err)
	}
	got, err := t.awaitHello(nc, h) // first answers the listener's challenge, if it sends one
	if refusal, ok := errors.AsType[auth.Refusal](err); ok {
		return listenerHello{}, refusal
	}
	if err != nil {
		return listenerHello{}, fmt.Errorf("read handshake: %w", explainAlert(err))
	}

	if err := t.checkListenerCertificate(nc, got.hello); err != nil {
		return listenerHello{}, err
	}
	if want := t.onlyCluster.Load(); want != 0 && got.cluster != want {
		return listenerHello{}, fmt.Errorf("%w: %016x instead of %016x", ErrOtherCluster, got.cluster, want)
	}
	otherNode := h.to != message.NoNode && got.from != h.to
	if !isNode(got.from) || otherNode {
		return listenerHello{}, message.Errorf(message.NoSuchNode, "the address belongs to node %s, not node %s", got.from, h.to)
	}
	otherCluster := h.cluster != 0 && got.cluster != h.cluster
	if got.version != Version || otherCluster {
		return listenerHello{}, message.Errorf(message.Forbidden, "the peer belongs to another cluster or uses another protocol version")
	}
	return got, nil
}

// ErrOtherCluster is the cause of a failed connection to a node outside the required cluster.
var ErrOtherCluster = errors.New("the address now belongs to another cluster")

// RequireCluster makes a client refuse the nodes of all other clusters (TRANSPORT13). Config.Cluster cannot be used for that: it
// is sent in the hello, and without TLS, nodes take a client that sends the cluster's ID for the launcher.
func (t *Transport) RequireCluster(cluster uint64) { t.onlyCluster.Store(cluster) }

// Identity is a node's identity, as returned by Identify.
type Identity struct {
	Node        message.NodeID
	Cluster     uint64
	Incarnation uint64
	Guarded     bool        // the node admits only its own Unix user and callers with a token
	Guard       *auth.Guard // a copy of the node's guard, which it shares only with its own Unix user
}

// Identify connects to address as a client, using TLS if it is configured, and returns the identity of the node there. Only ctx
// cancels it; Close does not. If the node shares its tokens, the Transport uses them from then on to reach nodes on other hosts.
func (t *Transport) Identify(ctx context.Context, address string) (Identity, error) {
	c, id, err := t.identify(ctx, address)
	if err == nil {
		_ = c.Close()
	}
	return id, err
}

// identify is like Identify, but also returns the connection, which is still open.
func (t *Transport) identify(ctx context.Context, address string) (*conn, Identity, error) {
	c, h, err := t.dial(ctx, address, hello{from: message.NoNode, to: message.NoNode, version: Version})
	if refusal, ok := errors.AsType[auth.Refusal](err); ok {
		return nil, Identity{}, fmt.Errorf("the node at %s refused the connection: %w", address, refusal)
	}
	if err != nil {
		e := &message.Error{Code: message.Unavailable, Text: "connection failed", Err: err}
		if errors.Is(err, &message.Error{Code: message.Forbidden}) {
			e.Code = message.Forbidden
			e.Text = "the handshake with the node at " + address + " failed"
		}
		return nil, Identity{}, e
	}

	// From now on, answer challenges also with the keys of the tokens that the node has shared, if any.
	guard := auth.NewGuard(h.tokens)
	keys := slices.Concat(t.cfg.Keys, guard.Keys())
	t.keys.Store(&keys)
	return c, Identity{
		Node:        h.from,
		Cluster:     h.cluster,
		Incarnation: h.incarnation,
		Guarded:     h.guarded,
		Guard:       guard,
	}, nil
}
