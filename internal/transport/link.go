package transport

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// LinkFault is an injected fault that affects the frames that this node sends to a neighbor. The zero value is a healthy link.
type LinkFault struct {
	Cut   bool          // drop all frames
	Delay time.Duration // added to the latency of the topology
	Drop  float64       // fraction of messages and Raft batches to drop, 0 to 1; chunks are exempt, because they are not retransmitted
}

// maxDelay is the longest that a link delays a frame.
const maxDelay = time.Minute

// link holds the state for one other node: its address, the connections to it, injected faults, and when it was last heard from.
type link struct {
	t          *Transport
	node       message.NodeID
	heard      atomic.Int64               // timestamp of the last frame from the node; 0 if none
	replied    atomic.Int64               // timestamp of its last reply to this node; 0 if none
	moved      atomic.Int64               // timestamp of the last progress of a slow frame on a client's connection; 0 if none
	peer       atomic.Pointer[Peer]       // nil if no address is known
	conditions atomic.Pointer[conditions] // nil if there is no fault and no latency
	dialers    [numClasses]dialer         // by class, each maintains the connection that this side dials
	// accepted is the latest message connection that the node dialed to this one, or nil if that has closed.
	accepted atomic.Pointer[conn]

	mu      sync.Mutex // guards what follows, from which conditions is computed
	latency time.Duration
	fault   LinkFault
}

// conditions is the combined effect of a link's latency and fault. It is immutable, so senders read it without a lock.
type conditions struct {
	cut   bool
	delay int64 // nanoseconds
	drop  float64
}

// link returns the link to node n, creating it if necessary. It returns nil if n is not a valid node ID.
func (t *Transport) link(n message.NodeID) *link {
	if !isNode(n) {
		return nil
	}
	if l := t.links[n].Load(); l != nil {
		return l
	}

	l := &link{t: t, node: n}
	for c := range l.dialers {
		l.dialers[c].link = l
		l.dialers[c].class = class(c)
	}
	t.links[n].CompareAndSwap(nil, l) // another goroutine may have been faster
	return t.links[n].Load()
}

// updateConditions calls change with l.mu held, and then recomputes l.conditions. Frames that are already queued keep their due
// time.
func (l *link) updateConditions(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()

	delay := max(l.latency, 0) + max(l.fault.Delay, 0)
	w := conditions{
		cut:   l.fault.Cut,
		drop:  l.fault.Drop,
		delay: int64(min(delay, maxDelay)),
	}
	if w == (conditions{}) {
		l.conditions.Store(nil)
		return
	}
	l.conditions.Store(&w)
}

// schedule applies the link's conditions to an outgoing frame. It returns the frame's due time (0 for immediately), or that the
// frame is lost. A client's connection has a nil link, which has no faults.
func (l *link) schedule(k kind) (due int64, lost bool) {
	if l == nil {
		return 0, false
	}
	w := l.conditions.Load()
	if w == nil {
		return 0, false
	}

	mayDrop := w.drop > 0 && k.class() != classBulk
	if w.cut || (mayDrop && rand.Float64() < w.drop) {
		l.t.count(framesLost)
		return 0, true
	}
	if w.delay == 0 {
		return 0, false
	}
	return l.t.now() + w.delay, false
}

// noteHeard records that a frame from the node has just arrived.
func (l *link) noteHeard() {
	if l != nil {
		l.heard.Store(l.t.now())
	}
}

// noteReply records that the frame for which noteHeard was just called is a reply. It reuses that time to save a clock read.
func (l *link) noteReply() {
	if l != nil {
		l.replied.Store(l.heard.Load())
	}
}

// SetFault injects a fault into the link to a neighbor. The zero LinkFault heals the link.
func (t *Transport) SetFault(to message.NodeID, f LinkFault) {
	if l := t.link(to); l != nil {
		l.updateConditions(func() { l.fault = f })
	}
}

// Fault returns the fault that SetFault last set for the link.
func (t *Transport) Fault(to message.NodeID) LinkFault {
	l := t.link(to)
	if l == nil {
		return LinkFault{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fault
}

// Delay returns how long frames to a neighbor are delayed, by the topology's latency and an injected fault together.
func (t *Transport) Delay(to message.NodeID) time.Duration {
	if l := t.link(to); l != nil {
		if w := l.conditions.Load(); w != nil {
			return time.Duration(w.delay)
		}
	}
	return 0
}

// Heard returns when the last frame from a node arrived, directly or relayed, or the zero time if none has. For a client, a
// part of a frame counts too. It shows that the node is running, but not that it can be reached: see LastReply.
func (t *Transport) Heard(from message.NodeID) time.Time {
	if l := t.link(from); l != nil {
		return t.timeOf(l.heard.Load())
	}
	return time.Time{}
}

// LastReply returns when a node last replied to a request from this one, or the zero time if it never has. Only a reply shows that
// the link works in both directions.
func (t *Transport) LastReply(from message.NodeID) time.Time {
	if l := t.link(from); l != nil {
		return t.timeOf(l.replied.Load())
	}
	return time.Time{}
}

// timeOf converts a timestamp to a time. The timestamp 0, which means never, becomes the zero time.
func (t *Transport) timeOf(moment int64) time.Time {
	if moment == 0 {
		return time.Time{}
	}
	return t.epoch.Add(time.Duration(moment))
}
