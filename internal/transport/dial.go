package transport

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

const (
	minBackoff = 20 * time.Millisecond  // before the first redial
	maxBackoff = 500 * time.Millisecond // between redials
)

// RedialWithin is the time within which clients and nodes dial an address again that has refused their connections.
const RedialWithin = maxBackoff

// dialer is the kept connection of one class to a neighbour. It dials when something is to be sent; after
// a failure it refuses at once until a pause is over, so that nobody waits for the dead.
type dialer struct {
	link  *link
	class class

	mu         sync.Mutex         // guards what follows
	queue      *queue             // nil while there is no connection and none is being made
	disconnect context.CancelFunc // ends the connection; nil with queue
	retryAt    int64              // it is not dialled before
	failures   int                // in a row
	lastErr    error              // of the last failure
}

// open gives the queue to the node, dialling if need be.
func (o *dialer) open() (*queue, *LinkError) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queue != nil {
		return o.queue, nil
	}
	t, node := o.link.t, o.link.node
	peer := o.link.peer.Load()
	if peer == nil || peer.Address == "" {
		return nil, unsent(node, message.Unavailable, "its address is unknown")
	}
	if wait := o.retryAt - t.now(); wait > 0 {
		e := unsent(node, message.Unavailable, "unreachable at %s (next attempt in %v)", peer.Address, time.Duration(wait).Round(time.Millisecond))
		e.Err = o.lastErr
		return nil, e
	}
	q := newQueue(t.cfg.Limits.queueSize(o.class))
	ctx, cancel := context.WithCancel(t.ctx)
	if !t.spawn(func() { defer cancel(); o.run(ctx, q, peer.Address) }) {
		cancel()
		return nil, unsent(node, message.Canceled, "the transport is closed")
	}
	o.queue, o.disconnect = q, cancel
	return q, nil
}

// connected says whether there is a connection, or one is being made.
func (o *dialer) connected() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queue != nil
}

// run dials, and carries the connection until it ends.
func (o *dialer) run(ctx context.Context, q *queue, address string) {
	t := o.link.t
	t.count(dials)
	nc, h, err := t.dial(ctx, address, hello{from: t.cfg.Self, to: o.link.node, version: t.helloVersion(o.class), class: o.class,
		cluster: t.cfg.Cluster, incarnation: t.cfg.Incarnation})
	if err != nil {
		t.count(dialsFailed)
		o.closed(q, fmt.Errorf("dial %s: %w", address, err), false)
		return
	}
	o.link.noteHeard()
	since := t.now()
	c := &conn{t: t, nc: nc, node: o.link.node, incarnation: h.incarnation, class: o.class, link: o.link, queue: q, address: address}
	err = c.run(ctx)
	o.closed(q, err, time.Duration(t.now()-since) > time.Second)
}

// closed makes the next open dial again, after a pause, and fails what was under way.
func (o *dialer) closed(q *queue, err error, wasStable bool) {
	t := o.link.t
	o.mu.Lock()
	if wasStable {
		o.failures = 0
	}
	backoff := min(minBackoff<<min(o.failures, 8), maxBackoff)
	backoff = backoff/2 + rand.N(backoff/2) // so that nodes do not come back in step
	o.failures++
	o.lastErr, o.retryAt = err, t.now()+int64(backoff)
	o.queue, o.disconnect = nil, nil
	o.mu.Unlock()
	q.close()
	o.failRequests(q, err)
}

// failRequests fails what was under way through a queue that is closed: our own requests here, and those of others that
// we were to pass on by a frame to who asked. Of those that were taken nobody knows what became of them: who
// asked waits no longer than it chose to.
func (o *dialer) failRequests(q *queue, why error) {
	t := o.link.t
	unsent := map[uint64]bool{}
	for _, a := range q.unsentRequests() {
		if a.src == t.cfg.Self {
			unsent[a.id] = true
			continue
		}
		e := &LinkError{Code: message.Unavailable, Text: fmt.Sprintf("node %s is unreachable", o.link.node), Err: why}
		_ = t.forward(e.failureFrame(t.cfg.Self, a.src, a.id)) // dropped and counted if that fails, too
	}
	t.pending.failQueue(q, unsent, func(to message.NodeID, sent bool) *LinkError {
		text := "the connection was lost"
		if o.link.node != to {
			text = fmt.Sprintf("the connection to the relaying node %s was lost", o.link.node)
		}
		return &LinkError{To: to, Code: message.Unavailable, Sent: sent, Text: text, Err: why}
	})
}

// lastError is why the last connection ended, nil if none has.
func (o *dialer) lastError() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lastErr
}

// reset forgets past failures, for there is news of the node; hang up, too, if it has moved.
func (o *dialer) reset(moved bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.retryAt, o.failures = 0, 0
	if moved && o.disconnect != nil {
		o.disconnect()
	}
}

// dial connects, with TLS shakes hands, and exchanges hellos.
func (t *Transport) dial(ctx context.Context, address string, h hello) (net.Conn, listenerHello, error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Limits.Dial)
	defer cancel()
	raw, err := t.cfg.Dial(ctx, address)
	if err != nil {
		return nil, listenerHello{}, err
	}
	enableKeepAlive(raw)
	// The deadline ends a silent handshake, and so does the end of ctx.
	_ = raw.SetDeadline(time.Now().Add(t.cfg.Limits.Hello))
	closed := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { defer close(closed); _ = raw.Close() })
	var got listenerHello
	nc, err := t.clientTLS(raw, address)
	if err == nil {
		got, err = t.clientHandshake(nc, h)
	}
	if !stop() {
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
	return nc, got, nil
}

func (t *Transport) clientHandshake(nc net.Conn, h hello) (listenerHello, error) {
	h = t.offerKeys(h)
	if _, err := nc.Write(h.frame().append(nil)); err != nil {
		return listenerHello{}, fmt.Errorf("send handshake: %w", err)
	}
	got, err := t.awaitHello(nc, h)
	if refusal, ok := errors.AsType[auth.Refusal](err); ok {
		return listenerHello{}, refusal
	}
	if err != nil {
		return listenerHello{}, fmt.Errorf("read handshake: %w", explainAlert(err))
	}
	if err := t.checkListenerCertificate(nc, got.hello); err != nil {
		return listenerHello{}, err
	}
	if want := t.pinned.Load(); want != 0 && got.cluster != want {
		return listenerHello{}, fmt.Errorf("%w: %016x instead of %016x", ErrOtherCluster, got.cluster, want)
	}
	if h.to != message.NoNode && got.from != h.to {
		return listenerHello{}, message.Errorf(message.NoSuchNode, "the address belongs to node %s, not node %s", got.from, h.to)
	}
	if got.version != Version || (h.cluster != 0 && got.cluster != h.cluster) {
		return listenerHello{}, message.Errorf(message.Forbidden, "the peer belongs to another cluster or uses another protocol version")
	}
	return got, nil
}

// ErrOtherCluster is the cause of a failed connection to a node outside the cluster that was pinned.
var ErrOtherCluster = errors.New("the address now belongs to another cluster")

// Pin makes a client refuse the nodes of all other clusters (TRANSPORT13). Config.Cluster cannot serve for that, because a client
// that sends the ID acts as the launcher.
func (t *Transport) Pin(cluster uint64) { t.pinned.Store(cluster) }

// enableKeepAlive has the kernel find out when the other machine is gone. Go switches Nagle's delay off by itself.
func enableKeepAlive(nc net.Conn) {
	if tc, ok := nc.(*net.TCPConn); ok {
		_ = tc.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3})
	}
}

// Greeting is what a node says of itself to whoever knows only its address.
type Greeting struct {
	Node        message.NodeID
	Cluster     uint64
	Incarnation uint64
	Guarded     bool        // the node admits only its own Unix user and callers with a token
	Guard       *auth.Guard // a copy of the node's, which it shares only with its own Unix user
}

// Identify asks who listens at an address, as a client, with TLS if the Transport has it. It ends with ctx, not with Close.
// If the node shares its tokens, the Transport uses them from then on to reach nodes on other hosts.
func (t *Transport) Identify(ctx context.Context, address string) (Greeting, error) {
	nc, h, err := t.dial(ctx, address, hello{from: message.NoNode, to: message.NoNode, version: Version})
	if refusal, ok := errors.AsType[auth.Refusal](err); ok {
		return Greeting{}, fmt.Errorf("the node at %s refused the connection: %w", address, refusal)
	}
	if err != nil {
		e := &message.Error{Code: message.Unavailable, Text: "connection failed", Err: err}
		if errors.Is(err, &message.Error{Code: message.Forbidden}) {
			e.Code, e.Text = message.Forbidden, "the handshake with the node at "+address+" failed"
		}
		return Greeting{}, e
	}
	_ = nc.Close()
	guard := auth.NewGuard(h.tokens)
	t.keys.Store(new(slices.Concat(t.cfg.Keys, t.cfg.Guard.Keys(), guard.Keys())))
	return Greeting{Node: h.from, Cluster: h.cluster, Incarnation: h.incarnation, Guarded: h.guarded, Guard: guard}, nil
}
