package transport

import (
	"bufio"
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport/seeds"
	"dmalloc/message"
)

// This file lets a client reach a node through a seed, if the node's own address does not work (TRANSPORT15).

const (
	seedAttempts  = 3                      // for one connection; a load balancer may hand each to another node
	recheckFirst  = time.Second            // before the other route to a node is tried; a failover is over by then
	recheckMax    = 30 * time.Second       // the limit of that interval, which doubles
	relayInterval = 250 * time.Millisecond // between two checks of a relayed connection
)

// reach says how a client has last reached a node.
type reach uint8

const (
	reachUnknown reach = iota
	reachDirect
	reachAssumed // like reachDirect, but only the addresses of other nodes have worked
	reachSeed
)

// SetSeeds gives a client the addresses that lead to any node of its cluster, such as those of port forwards and load balancers.
// The first is preferred. Call Pin or Enter first.
func (t *Transport) SetSeeds(addresses []string) {
	if len(addresses) > 0 {
		t.seeds.Store(&addresses)
	}
}

// Enter is Identify for a new client. It pins the node's cluster and keeps the connection, because the next one to this address
// may lead to another node. For the same reason, a slow connection is hedged: a load balancer may have chosen a hung node.
func (t *Transport) Enter(ctx context.Context, address string) (Identity, error) {
	type entry struct {
		*conn
		id Identity
	}
	first, err := seeds.Hedge(ctx, seedAttempts, func(ctx context.Context) (entry, error) {
		c, id, err := t.identify(ctx, address)
		return entry{c, id}, err
	})
	if err != nil {
		return Identity{}, err
	}
	c, id := first.conn, first.id
	t.Pin(id.Cluster)
	c.link.peer.Store(&Peer{Address: address, seed: true})
	c.link.dialers[classMessage].adopt(t.ctx, nil, c)
	return id, nil
}

// connect dials the node's address. Unless that is known to be the way to the node, the seeds follow if it fails or is slow.
func (o *dialer) connect(ctx context.Context, address string) (*conn, error) {
	t := o.link.t
	o.mu.Lock()
	last := o.reach
	o.mu.Unlock()
	if t.seeds.Load() == nil || last == reachDirect || last == reachAssumed {
		return o.dialDirect(ctx, address)
	}
	const own = "" // stands for address, which may be a seed as well
	attempts := append([]string{own}, t.chooseSeeds()...)
	inside := last == reachUnknown && t.inside.Load()
	if inside { // a failure probably means that the node is down
		attempts = attempts[:2]
	}
	var directErr error
	seedErrs := make(chan error, seedAttempts)
	c, err := seeds.First(ctx, attempts, func(ctx context.Context, seed string) (c *conn, err error) {
		if seed == own {
			c, directErr = o.dialDirect(ctx, address)
			return c, directErr
		}
		c, err = o.dialSeed(ctx, seed)
		seedErrs <- err
		return c, err
	})
	switch {
	case err == nil:
		if c.address != address || c.node != o.link.node {
			o.setReach(reachSeed)
		}
		return c, nil
	case inside:
		o.setReach(reachAssumed)
		return nil, directErr
	}
	return nil, <-seedErrs // what answers at the node's address from here says nothing about the node
}

func (o *dialer) setReach(r reach) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reach, o.recheckAt, o.recheckAfter = r, 0, recheckFirst
}

// chooseSeeds returns the seed that has worked last, and then random others. It repeats them if there are too few.
func (t *Transport) chooseSeeds() []string {
	all := slices.Clone(*t.seeds.Load())
	others := all[1:]
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return slices.Repeat(all, seedAttempts)[:seedAttempts]
}

// dialSeed connects to whichever node a seed leads to. It succeeds only if the dialer's node answers through that connection, so
// requests for a node that is down remain unsent (TRANSPORT5).
func (o *dialer) dialSeed(ctx context.Context, seed string) (*conn, error) {
	t := o.link.t
	c, err := o.dial(ctx, seed, message.NoNode)
	if err != nil {
		return nil, err
	}
	if c.node != o.link.node {
		if err := c.ping(ctx, o.link.node); err != nil {
			_ = c.Close()
			return nil, message.Errorf(message.Unavailable, "not reachable through node %s at %s: %v", c.node, seed, err)
		}
	}
	t.SetSeeds(seeds.Prefer(*t.seeds.Load(), seed))
	return c, nil
}

// ping sends TEST to a node over a connection that is not running yet, and waits for the reply.
func (c *conn) ping(ctx context.Context, to message.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, c.t.cfg.Limits.Dial)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	begin := time.Now()
	payload, err := message.New(message.TEST).Append(nil)
	f := frame{kind: kindRequest, src: message.NoNode, dst: to, payload: payload}
	if err == nil {
		_, err = c.nc.Write(f.append(nil))
	}
	if err == nil {
		f, err = readFrame(bufio.NewReader(c.nc), maxMessageFrame, false) // nothing follows that the buffer could swallow
	}
	c.roundTrip = time.Since(begin)
	if !stop() || err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	if f.kind != kindReply {
		return message.Errorf(message.Unavailable, "%s", sanitize(f.payload[min(2, len(f.payload)):])) // see failureFrame
	}
	return nil
}

// recheckSeeds is called after a failed dial. If the node's address has been failing for a while, it finds out whether only that
// route is broken. No request waits for it.
func (o *dialer) recheckSeeds(ctx context.Context) {
	t := o.link.t
	if t.seeds.Load() == nil || !o.recheckDue() {
		return
	}
	if c, err := seeds.First(ctx, t.chooseSeeds(), o.dialSeed); err == nil {
		o.setReach(reachSeed) // for the next dial, if one is in progress already
		o.adopt(ctx, nil, c)
	}
}

func (o *dialer) recheckDue() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	now, first := o.link.t.now(), o.recheckAt == 0
	if o.reach != reachDirect && o.reach != reachAssumed || now < o.recheckAt {
		return false
	}
	o.recheckAt, o.recheckAfter = now+int64(o.recheckAfter), min(2*o.recheckAfter, recheckMax)
	if o.reach == reachAssumed { // only a seed may ever show that the node has returned
		o.recheckAfter = 2 * recheckFirst
	}
	return !first
}

// superviseRelay retires a relayed connection when the node stops answering through it, or when a direct one has replaced it. The
// requests in flight may still finish.
func (o *dialer) superviseRelay(ctx context.Context, c *conn) {
	current, retire := context.WithCancel(ctx)
	var direct sync.WaitGroup
	direct.Go(func() {
		defer retire()
		o.recheckDirect(current, c.queue)
	})
	for wait.Sleep(current, relayInterval) && o.relayWorks(current, c) {
	}
	retire()
	direct.Wait()
	o.mu.Lock()
	if o.queue == c.queue {
		o.queue, o.disconnect, o.failures = nil, nil, 0
	}
	o.mu.Unlock()
	for wait.Sleep(ctx, relayInterval) && c.queue.inFlight.Load() > 0 {
	}
	c.close(errClosedLocally)
}

// relayWorks probes the node if requests are waiting for it. A relay that is frozen or partitioned reports no error.
func (o *dialer) relayWorks(ctx context.Context, c *conn) bool {
	t, node := o.link.t, o.link.node
	if c.queue.inFlight.Load() == 0 || time.Since(t.LastReply(node)) < relayInterval {
		return !c.relayFailed.Load()
	}
	ctx, cancel := context.WithTimeout(ctx, relayInterval+2*c.roundTrip)
	defer cancel()
	begin := time.Now()
	_, err := t.Call(ctx, node, message.New(message.TEST), nil)
	return err == nil || t.LastReply(node).After(begin)
}

// recheckDirect dials the node's address until that works, and then replaces the connection with the queue q.
func (o *dialer) recheckDirect(ctx context.Context, q *queue) {
	for pause := recheckFirst; ctx.Err() == nil; pause = min(2*pause, recheckMax) {
		if peer := o.link.peer.Load(); peer != nil {
			if c, err := o.dialDirect(ctx, peer.Address); err == nil {
				o.adopt(ctx, q, c)
				return
			}
		}
		wait.Sleep(ctx, pause)
	}
}

// adopt makes c the dialer's connection, unless ctx has ended or the dialer's queue is no longer old.
func (o *dialer) adopt(ctx context.Context, old *queue, c *conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queue != old || ctx.Err() != nil || !o.start(func(ctx context.Context, q *queue) { o.serve(ctx, q, c) }) {
		_ = c.Close()
	}
}
