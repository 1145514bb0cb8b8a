package rpc

import (
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// transit tells whether a message that was sent, or its reply, may still be waiting in a queue between this client and the node.
// On a slow link that can last for minutes, and a copy would only lengthen the queue.
//
// No timeout can decide this, and most of the queues are out of the client's sight: in kernels, routers and port forwards. So a
// copy is preceded by a barrier, which is a probe on the same connection (transport.Barrier). The connection keeps its order, so
// once the barrier has passed, the queues have been emptied of both. On a fast link, this delays the copy by one round trip.
//
// The zero value is for a carrier that knows nothing of slow links, such as that of a node. It never reports a queue.
type transit struct {
	carrier slowLinks
	to      message.NodeID
	id      uint64 // the carrier's ID of the message
	sentAt  time.Time

	arrived     bool     // an ALIVE or a barrier has shown that the message has left the connection
	unconfirmed bool     // a barrier has shown that, but no ALIVE, so the node itself may be dead
	barrier     *barrier // nil until a copy is due
}

// slowLinks is a Carrier that can tell a slow link from a silent node. Connections implements it, and documents the methods.
type slowLinks interface {
	Carrier
	Barrier(id uint64, passed func()) (barrierID uint64, sent bool)
	Moved(to message.NodeID) time.Time
	Moving(to message.NodeID) bool
	hasGivenUp(to message.NodeID, id uint64) bool
	lost()
	slack(to message.NodeID) time.Duration
}

var _ slowLinks = (*Connections)(nil)

// barrier is the state of one transport.Barrier.
type barrier struct {
	id     uint64
	sent   bool        // false if the carrier could not take it yet
	passed atomic.Bool // set by the carrier
}

// beginTransit returns the transit of a message for which the carrier has returned id.
func (cl *Client) beginTransit(to message.NodeID, id uint64, sentAt time.Time) transit {
	return transit{carrier: cl.connections, to: to, id: id, sentAt: sentAt}
}

// mayBeQueued reports whether a copy of the message must wait. If so, a barrier follows the message, and calls wake when it has
// passed.
func (t *transit) mayBeQueued(wake func()) bool {
	if t.carrier == nil || t.carrier.hasGivenUp(t.to, t.id) {
		return false
	}
	if t.barrierPassed() && !t.justArrived() {
		return false
	}

	if t.barrier == nil || !t.barrier.sent {
		b := &barrier{}
		t.barrier = b
		b.id, b.sent = t.carrier.Barrier(t.id, func() {
			b.passed.Store(true)
			wake()
		})
	}
	return true
}

// barrierPassed reports whether there is a barrier, and it has passed.
func (t *transit) barrierPassed() bool { return t.barrier != nil && t.barrier.passed.Load() }

// awaitsBarrier reports whether there is a barrier that has yet to pass.
func (t *transit) awaitsBarrier() bool {
	return t.barrier != nil && !t.barrierPassed() && !t.carrier.hasGivenUp(t.to, t.id)
}

// justArrived is called when the barrier has passed. On a slow link, the first barrier may have waited right behind the message,
// so that the node has had no time to reply. justArrived reports whether that is the case, and then discards the barrier.
func (t *transit) justArrived() bool {
	slow := t.carrier.Moved(t.to).After(t.sentAt)
	if t.arrived || !slow {
		return false
	}
	t.noteArrival()
	t.unconfirmed = true
	return true
}

// noteArrival records that the message has arrived. A barrier from before that says nothing about the reply.
func (t *transit) noteArrival() {
	t.arrived = true
	t.unconfirmed = false
	t.dropBarrier()
}

// dropBarrier abandons the barrier, if there is one.
func (t *transit) dropBarrier() {
	if t.barrier != nil {
		t.carrier.Forget(t.barrier.id)
		t.barrier = nil
	}
}

// moved returns when a slow frame last made progress that the message or its reply may be waiting for, or the zero time.
func (t *transit) moved() time.Time {
	// The traffic of other requests must not keep a message waiting for a dead node behind a relay.
	if t.carrier == nil || (t.unconfirmed && t.barrier == nil) {
		return time.Time{}
	}
	return t.carrier.Moved(t.to)
}

// isMoving reports whether a slow frame that the message or its reply may be waiting for has made progress lately.
func (t *transit) isMoving() bool { return t.moved().After(t.sentAt) && t.carrier.Moving(t.to) }

// movedSince reports whether the link has carried bytes since a time that the message or its reply may be waiting for.
func (t *transit) movedSince(since time.Time) bool {
	if t.moved().After(since) {
		return true
	}
	return t.awaitsBarrier() && t.carrier.Heard(t.to).After(since) // the queue has many short frames
}

// Moving reports whether a long message is crossing a slow link to or from a node, so that other replies have to wait.
func (cl *Client) Moving(n message.NodeID) bool {
	return cl.connections != nil && cl.connections.Moving(n)
}

// OnSlowLink reports whether Moving is true of any node.
func (cl *Client) OnSlowLink() bool {
	return slices.ContainsFunc(cl.Directory().Nodes, func(n message.Node) bool { return cl.Moving(n.ID) })
}

// TrackQueue takes a request for which Carrier.Ask has returned id. The result reports whether the request or its reply may still
// be waiting for a slow link. It is always false on a fast one.
func (cl *Client) TrackQueue(to message.NodeID, id uint64, sentAt time.Time) (mayBeQueued func() bool) {
	t := cl.beginTransit(to, id, sentAt)
	return func() bool { return cl.OnSlowLink() && t.mayBeQueued(func() {}) }
}
