package transport

import (
	"bufio"
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport/seeds"
	"dmalloc/message"
)

// A client may be unable to reach a node at the node's own address, for example from outside a private network. It then uses a
// seed: an address that the user gave, such as a port forward or a load balancer, which leads to some node. That node relays the
// requests (TRANSPORT15).
//
//  1. connect tries the node's own address and the seeds, and takes the first connection that works.
//  2. While a connection is relayed, supervise (challenge.go) checks that it still works, and keeps trying the node's own address.
//  3. Once the own address has worked, connect uses only that. If it keeps failing, recheckSeeds tries the seeds in the
//     background.
//
// The client has one dialer for each node, named o below. It remembers in o.reach what has worked, and o.queue is the send queue of
// its current connection. Comparing queues thus tells whether a connection is still the current one.

// seedAttempts is the number of dials for one connection. A load balancer may send each to a different node.
const seedAttempts = 3

// recheckBackoff separates the attempts to switch between a node's own address and the seeds. The first delay is long enough for
// a failover to finish.
var recheckBackoff = backoff.Exponential{First: time.Second, Max: 30 * time.Second}

// reach says how a client has last reached a node, which decides what the next dial tries.
type reach uint8

const (
	reachUnknown reach = iota // not at all yet; try its own address and the seeds
	reachDirect               // at its own address; try only that
	reachAssumed              // not at all, but other nodes' addresses work, so it is probably down; try only its address
	reachSeed                 // through a seed; try its own address and the seeds
)

// isDirect reports whether the node's own address is believed to work.
func (r reach) isDirect() bool { return r == reachDirect || r == reachAssumed }

// SetSeeds gives a client the addresses that lead to any node of its cluster, such as those of port forwards and load balancers.
// The first is preferred. Call RequireCluster or Enter first.
func (t *Transport) SetSeeds(addresses []string) {
	if len(addresses) > 0 {
		t.seeds.Store(&addresses)
	}
}

// Enter makes a new client's first connection. It does what Identify does, and then calls RequireCluster with the node's cluster.
//
// The address may be that of a load balancer, which has two consequences. Enter keeps the connection, because the next one may
// lead to another node. And if the connection is slow, Enter dials again in parallel (hedging), because the load balancer may
// have chosen a hung node.
func (t *Transport) Enter(ctx context.Context, address string) (Identity, error) {
	type entry struct { // a connection that Hedge can close, with what it has identified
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

	// Give the connection to the dialer for the node that has answered. The address counts as a seed, because it need not be the
	// node's own.
	c := first.conn
	id := first.id
	t.RequireCluster(id.Cluster)
	c.link.peer.Store(&Peer{Address: address, seed: true})
	c.link.dialers[classMessage].adopt(t.ctx, nil, c) // nil: it replaces no connection
	return id, nil
}

// connect dials the node's address. If that fails or is slow, it also tries the seeds, unless the address is known to work.
func (o *dialer) connect(ctx context.Context, address string) (*conn, error) {
	t := o.link.t
	o.mu.Lock()
	last := o.reach
	o.mu.Unlock()
	if t.seeds.Load() == nil || last.isDirect() {
		return o.dialDirect(ctx, address)
	}

	const own = "" // stands for the node's own address, which may also be among the seeds
	attempts := append([]string{own}, t.chooseSeeds()...)
	inside := last == reachUnknown && t.inside.Load() // the client seems to be inside the nodes' network
	if inside {
		// Other nodes' addresses work from here, so a failure probably means that this node is down. Try only one seed.
		attempts = attempts[:2]
	}

	// First starts the attempts in order, lets them overlap, and returns the first connection that works.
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
		if c.address != address || c.node != o.link.node { // a seed has won; otherwise dialDirect has recorded its success
			o.setReach(reachSeed)
		}
		return c, nil
	case inside:
		o.setReach(reachAssumed) // the node is probably down, so later dials do not wait for the seeds
		return nil, directErr
	}

	// Report a seed's error. Whatever answers at the node's address from here may have nothing to do with the node.
	return nil, <-seedErrs
}

// setReach records how the node was reached, and restarts the schedule of rechecks.
func (o *dialer) setReach(r reach) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reach = r
	o.recheckAt = 0
	o.recheckAfter = recheckBackoff.First
}

// chooseSeeds returns seedAttempts seeds: the one that has worked last, and then random others. It repeats them if there are too
// few.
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

	t.SetSeeds(seeds.Prefer(*t.seeds.Load(), seed)) // try this seed first from now on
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
		// The buffer is discarded, which is safe because the node sends nothing after the reply.
		const usePool = false
		f, err = readFrame(bufio.NewReader(c.nc), maxMessageFrame, usePool)
	}
	c.roundTrip = time.Since(begin)

	interrupted := !stop()
	if interrupted || err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	if f.kind != kindReply {
		reason := f.payload[min(2, len(f.payload)):] // skip the error code and the sent flag of a failureFrame
		return message.Errorf(message.Unavailable, "%s", sanitize(reason))
	}
	return nil
}

// recheckSeeds is called after a failed dial. If the node's address has been failing for a while, it tries to reach the node
// through a seed, in case the node is up and only the address has stopped working. No request waits for it.
func (o *dialer) recheckSeeds(ctx context.Context) {
	t := o.link.t
	if t.seeds.Load() == nil || !o.recheckDue() {
		return
	}

	c, err := seeds.First(ctx, t.chooseSeeds(), o.dialSeed)
	if err != nil {
		return
	}
	o.setReach(reachSeed) // for the next dial, if one is in progress already
	o.adopt(ctx, nil, c)  // nil: only if the dialer has no connection, and is not dialing
}

// recheckDue reports whether it is time to try the seeds, and schedules the next recheck. The first failure only starts the
// schedule.
func (o *dialer) recheckDue() bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	now := o.link.t.now()
	if !o.reach.isDirect() || now < o.recheckAt {
		return false
	}

	first := o.recheckAt == 0
	o.recheckAt = now + int64(o.recheckAfter)
	o.recheckAfter = recheckBackoff.Next(o.recheckAfter)
	if o.reach == reachAssumed {
		// The node's address may never work from here, and then only a seed can show that the node has returned. So keep the
		// interval short instead of backing off.
		o.recheckAfter = 2 * recheckBackoff.First
	}
	return !first
}

// recheckDirect dials the node's address until that works. The new connection then replaces the one whose queue is q.
func (o *dialer) recheckDirect(ctx context.Context, q *queue) {
	for pause := recheckBackoff.First; ctx.Err() == nil; pause = recheckBackoff.Next(pause) {
		if peer := o.link.peer.Load(); peer != nil {
			if c, err := o.dialDirect(ctx, peer.Address); err == nil {
				o.adopt(ctx, q, c)
				return
			}
		}
		wait.Sleep(ctx, pause)
	}
}

// adopt makes c the dialer's connection, in place of the one whose queue is old. It closes c instead if ctx has ended, or if the
// dialer has a different queue by now.
func (o *dialer) adopt(ctx context.Context, old *queue, c *conn) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.queue != old || ctx.Err() != nil {
		_ = c.Close()
		return
	}
	started := o.start(func(ctx context.Context, q *queue) { o.serve(ctx, q, c) })
	if !started {
		_ = c.Close()
	}
}
