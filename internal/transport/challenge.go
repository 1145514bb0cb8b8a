package transport

import (
	"context"
	"errors"
	"sync"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport/seeds"
	"dmalloc/message"
)

// A client's connection can go silent without any error: a proxy or a port forward stops forwarding, or the node that relays is
// frozen. But it is also silent while its node is paused, or while it waits for its turn on a slow link, and replacing it would then
// send all its requests a second time. No timeout can tell these apart. So a silent connection races against a new one, whose
// handshake has to cross the same link and reach the same node (TRANSPORT24).

const (
	relayInterval  = 250 * time.Millisecond // for which a relayed connection may be silent, before and after a probe
	directInterval = time.Second            // the same for a direct one, whose silence is usually the node's own
)

var errOutraced = errors.New("it had stopped answering, and a new connection has replaced it")

// noteRequest records that a request has been sent through q.
func (q *queue) noteRequest() {
	if q.unanswered.Load() {
		return
	}
	q.unanswered.Store(true)
	select {
	case q.asked <- struct{}{}:
	default:
	}
}

// noteReply records that a reply has arrived on the connection of q.
func (q *queue) noteReply() {
	if q.unanswered.Load() {
		q.unanswered.Store(false)
	}
}

// supervise retires a client's connection c when the node stops answering through it, or when a direct one has replaced it. To retire
// it means to send no more requests through it, and to close it when those in flight have finished.
func (o *dialer) supervise(ctx context.Context, c *conn) {
	outraced := false
	if c.node == o.link.node {
		outraced = o.watchDirect(ctx, c)
	} else {
		o.watchRelayed(ctx, c)
	}
	if ctx.Err() != nil {
		return
	}

	c.queue.retired.Store(true)
	o.mu.Lock()
	if o.queue == c.queue {
		o.queue = nil
		o.disconnect = nil
		o.failures = 0
	}
	o.mu.Unlock()

	for wait.Sleep(ctx, relayInterval) && c.queue.inFlight.Load() > 0 {
		if outraced && c.queue.unanswered.Load() { // not even the probe was answered, so its requests would never finish
			c.close(errOutraced)
			return
		}
	}
	c.close(errClosedLocally)
}

// watchDirect reports true when a new connection has replaced c, and false when ctx ends. An idle connection costs it nothing.
func (o *dialer) watchDirect(ctx context.Context, c *conn) (outraced bool) {
	dial := func(ctx context.Context) (*conn, error) {
		peer := o.link.peer.Load()
		if peer == nil {
			return nil, errClosedLocally // SetPeers is closing c
		}
		return o.connect(ctx, peer.Address)
	}

	for {
		if !c.queue.unanswered.Load() {
			select {
			case <-c.queue.asked:
			case <-ctx.Done():
			}
		}
		if !wait.Sleep(ctx, directInterval) {
			return false
		}

		// Only a request that is still awaited, or the next one, is worth another challenge.
		if c.queue.unanswered.Load() && o.examine(ctx, c, directInterval, dial) == replaced {
			return true
		}
		if c.queue.inFlight.Load() == 0 {
			c.queue.noteReply()
		}
	}
}

// watchRelayed returns when the node no longer answers through c, or when its own address works.
func (o *dialer) watchRelayed(ctx context.Context, c *conn) {
	var direct sync.WaitGroup
	defer direct.Wait()
	current, retire := context.WithCancel(ctx) // lasts while c is the connection to use
	defer retire()
	direct.Go(func() {
		defer retire()
		o.recheckDirect(current, c.queue)
	})

	dial := func(ctx context.Context) (*conn, error) {
		return seeds.First(ctx, o.link.t.chooseSeeds(), o.dialSeed)
	}
	for wait.Sleep(current, relayInterval) && !c.relayFailed.Load() {
		waiting := c.queue.inFlight.Load() > 0 || c.queue.unanswered.Load()
		if waiting && o.examine(current, c, relayInterval+2*c.roundTrip, dial) != answering {
			return
		}
	}
}

// verdict is the result of examine.
type verdict uint8

const (
	answering   verdict = iota // the node answers through the connection
	unreachable                // it answers through neither that nor a new one
	replaced                   // it answers only through the new one, which the dialer now uses
)

// examine finds out whether the node still answers through c. If it has not within the given time, examine probes it. If the probe
// takes as long again, a connection from dial challenges c.
func (o *dialer) examine(
	ctx context.Context, c *conn, patience time.Duration, dial func(context.Context) (*conn, error),
) verdict {
	t, node := o.link.t, o.link.node
	since := time.Now().Add(-patience)
	answered := func() bool { // a reply to any other request is as good as the probe's, and so is a part of one
		return t.LastReply(node).After(since) || t.Moving(node)
	}
	if answered() {
		return answering
	}

	probing, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, err := t.Call(probing, node, message.New(message.TEST), nil)
	if err == nil || answered() {
		return answering
	}
	if probing.Err() == nil && message.CodeOf(err) != message.Busy { // the probe was refused, not delayed
		return unreachable
	}

	begin := time.Now()
	dialing, cancel := context.WithTimeout(ctx, maxProgressGap)
	defer cancel()
	challenger, err := dial(dialing)
	if err == nil {
		// A node that has just resumed serves both connections at once, so give the old one as long again.
		wait.Sleep(ctx, min(time.Since(begin), patience))
	}

	switch {
	case answered() && err == nil:
		_ = challenger.Close()
		return answering
	case answered():
		return answering
	case err != nil:
		return unreachable
	}
	o.adopt(ctx, c.queue, challenger)
	return replaced
}
