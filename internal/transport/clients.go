package transport

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// This file has what all of a node's clients share: the connections (TRANSPORT23), and the memory for replies that wait to be sent
// (TRANSPORT2).

// MaxClientConnections is the default of Limits.Connections.
const MaxClientConnections = 4096

// maxPeerConnections is the budget of the other nodes. Each may have replaced a connection of each class, while the
// old one has not been found dead yet.
const maxPeerConnections = 2 * int(numClasses) * message.MaxNodes

// minIdleTime protects a connection between two requests of a busy client, and before its first.
const minIdleTime = time.Second

var errEvicted = errors.New("closed to make space for another client")

// activity tells whether a client's connection is idle.
type activity struct {
	last     atomic.Int64 // timestamp of the last frame from the client
	requests atomic.Int32 // that this node is handling
}

// isIdle reports whether closing the client's connection would interrupt nothing.
func (c *conn) isIdle(now int64) bool {
	silence := time.Duration(now - c.use.last.Load())
	awaitsReply := c.use.requests.Load() > 0 || c.numProxied.Load() > 0
	if awaitsReply { // unless the reply was lost, to an injected fault for example
		return silence > maxClaimTime
	}
	return silence > minIdleTime && !c.queue.hasFrames()
}

// admissions counts the accepted connections that are past their handshake.
type admissions struct {
	mu      sync.Mutex // guards what follows
	peers   int
	clients map[*conn]struct{}
}

// isPeer reports whether the connection is from another node, and so does not count as a client's.
func (c *conn) isPeer() bool { return isNode(c.node) }

// admit counts an accepted connection until release is called. If the clients have used up their budget, it closes the connection
// that has been idle for longest. That client connects again when it has a request.
func (t *Transport) admit(c *conn) *message.Error {
	a := &t.admissions
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.isPeer() {
		if a.peers == maxPeerConnections {
			return message.Errorf(message.Busy,
				"node %s has reached its limit of %d connections from other nodes; try again", t.cfg.Self, maxPeerConnections)
		}
		a.peers++
		return nil
	}

	if len(a.clients) >= t.cfg.Limits.Connections {
		idle := a.longestIdle(t.now())
		if idle == nil {
			return message.Errorf(message.Busy,
				"node %s has reached its limit of %d connections from clients, and none is idle; close some and try again",
				t.cfg.Self, t.cfg.Limits.Connections)
		}
		delete(a.clients, idle)
		t.count(idleClosed)
		t.spawn(func() { idle.close(errEvicted) }) // closing a TLS connection can block
	}
	a.clients[c] = struct{}{}
	return nil
}

// longestIdle returns the client's connection that has been idle for longest, or nil. a.mu must be held.
func (a *admissions) longestIdle(now int64) (oldest *conn) {
	for c := range a.clients {
		older := oldest == nil || c.use.last.Load() < oldest.use.last.Load()
		if older && c.isIdle(now) {
			oldest = c
		}
	}
	return oldest
}

// release undoes admit.
func (t *Transport) release(c *conn) {
	a := &t.admissions
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.isPeer() {
		a.peers--
	}
	delete(a.clients, c)
}

// ClientConnections returns how many connections from clients are open, and how many may be.
func (t *Transport) ClientConnections() message.ClientConnections {
	a := &t.admissions
	a.mu.Lock()
	defer a.mu.Unlock()
	return message.ClientConnections{Open: len(a.clients), Limit: t.cfg.Limits.Connections}
}

// maxQueuedReplies is the total size of the long replies that may wait in the queues of a node's clients.
const maxQueuedReplies = 64 << 20

// replyBudget counts the bytes in the queues of all of a node's clients.
type replyBudget struct{ used atomic.Int64 }

// allowance returns how many bytes one queue may hold with its next reply. That is only as much as is still free, so that clients
// which read slowly always leave some space to the others.
func (b *replyBudget) allowance(shortReply bool) int {
	free := maxQueuedReplies - int(b.used.Load())
	if shortReply { // it may report a change, so it cannot be replaced by Busy
		return max(free+maxQueuedReplies, segmentSize)
	}
	return free
}
