package transport

import (
	"os"
	"time"

	"dmalloc/message"
)

// TCP sends until some queue overflows, and a plain router has one queue for all connections. A large transfer over a slow link
// would thus delay everything else by many seconds, and bytes that have reached a kernel cannot be taken back. So both sides pace
// a connection between a client and a node: frames wait in the send queue until the window lets them go (TRANSPORT21).
//
//	sender                              receiver
//	frames, or a part of one ─────────▶
//	ping                     ─────────▶
//	…                        ◀───────── pong: the window advances, and what nobody awaits is dropped (abandon.go)
//
// Pings, pongs and urgent requests are sent ahead of the waiting frames, and outside the window. On a fast link the window soon
// exceeds what is in flight, so that pings are rare and no frame is divided.
//
// A node offers pacing in its hello, and a client accepts with a first ping. Links between nodes are not paced.

// offersPacing is set in the class byte of a listener's hello to a client. A dialer that does not know the flag ignores it.
const offersPacing class = 0x20

// pacer is the state of a paced queue. queue.mu guards it.
type pacer struct {
	t      *Transport
	window window

	divided      header // of the frame whose first parts have left; only valid while the first segment continues it
	waitingSince int64  // since when frames have been waiting for the window without a break; 0 if none does
	abandoned    idSet  // abandon.go

	// These measure how long the full window has had no pong.
	idleChecks int
	nextCheck  int64
}

// startPacing is called once the peer is known to understand pacing. The first ping tells a node so, and measures the round trip.
func (c *conn) startPacing() {
	c.paced = true
	now := c.t.now()
	p := &pacer{t: c.t, window: window{limit: minWindow, delivered: checkpoint{at: now}}}

	q := c.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pacer = p
	if c.t.cfg.Self == message.NoNode {
		p.window.ping(now)
		q.count(q.ahead.addFrame(p.frame(kindPing, 0), 0))
	}
}

// frame returns a frame that concerns only this connection.
func (p *pacer) frame(k kind, id uint64) *frame {
	return &frame{kind: k, src: p.t.cfg.Self, dst: message.NoNode, id: id, urgent: true}
}

// popPaced is pop for a paced queue. It moves the frames that are ahead, and one step of the others. q.mu must be held.
func (q *queue) popPaced(out []segment) []segment {
	out = q.ahead.move(len(q.ahead), out)
	if len(q.segments) == 0 {
		return out
	}

	p := q.pacer
	now := p.t.now()
	if step := p.window.step(now); step > 0 {
		var bytes int
		out, bytes = q.popStep(step, out)
		if p.window.send(bytes, now) {
			out = q.addHeader(p.frame(kindPing, 0), 0, out)
		}
	}

	switch {
	case len(q.segments) == 0:
		p.waitingSince = 0
	case p.waitingSince == 0:
		p.waitingSince = now
	}
	return out
}

// popStep moves the whole runs that fit into step bytes to out. If not even the first does, it moves the beginning of that.
func (q *queue) popStep(step int, out []segment) (_ []segment, bytes int) {
	taken := 0
	for taken < len(q.segments) && !q.segments[taken].continues {
		n, size := q.segments[taken:].firstRun()
		if bytes+size > step {
			break
		}
		taken += n
		bytes += size
	}
	if taken > 0 {
		return q.segments.move(taken, out), bytes
	}

	first := &q.segments[0]
	if first.pooled != nil {
		for bytes < step {
			bytes += headerOf(first.b[bytes:]).size
		}
		return q.segments.moveBytes(bytes, out), bytes
	}

	if !first.continues {
		q.pacer.divided = headerOf(first.b)
	}
	_, left := q.segments.firstRun()
	bytes = min(step, left)
	out = q.addHeader(q.pacer.frame(kindPart, uint64(left-bytes)), bytes, out)
	return q.segments.moveBytes(bytes, out), bytes
}

// addHeader appends the header of f to out. bodySize bytes must follow it.
func (q *queue) addHeader(f *frame, bodySize int, out []segment) []segment {
	b := f.appendHeader(make([]byte, 0, lengthSize+headerSize), bodySize)
	q.count(len(b))
	return append(out, segment{b: b})
}

// awaitPong is called while the window is full. It returns when to call it again, or an error if the peer has read nothing for
// Limits.WriteTimeout. It counts checks instead of comparing times, so that a stall of this process is not blamed on the peer.
func (p *pacer) awaitPong(now int64) (next int64, err error) {
	if now >= p.nextCheck {
		p.idleChecks++
		p.nextCheck = now + int64(p.t.cfg.Limits.WriteTimeout/writeChecks)
	}
	if p.idleChecks > writeChecks {
		return 0, os.ErrDeadlineExceeded
	}
	return p.nextCheck, nil
}

// handlePing answers a ping.
func (c *conn) handlePing() error {
	if !c.paced {
		if c.node != message.NoNode {
			return malformed("unexpected ping from node %s", c.node)
		}
		c.startPacing()
	}

	q := c.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	pong := q.pacer.frame(kindPong, 0)
	if c.t.cfg.Self == message.NoNode {
		pong.payload = q.pacer.abandoned.takeSome()
	}
	if !q.hasSpace(kindPong, len(pong.payload)) {
		return errNotReading
	}
	q.count(q.ahead.addFrame(pong, 0)) // the end of the reader's batch sends it
	return nil
}

// handlePong advances the window. The end of the reader's batch sends what that allows.
func (c *conn) handlePong(f *frame) error {
	waited, err := c.queue.advance(c.t.now(), f.payload)
	if waited > progressInterval { // the queue is slow even if none of its frames is
		c.reportProgress()
	}
	return err
}

// advance records a pong with the given payload, and returns for how long frames have been waiting.
func (q *queue) advance(now int64, abandoned []byte) (waited time.Duration, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	p := q.pacer
	if p == nil || len(p.window.pings) == 0 {
		return 0, malformed("a pong answers no ping")
	}

	p.window.pong(now)
	p.idleChecks = 0
	p.nextCheck = 0
	p.abandoned.addEncoded(abandoned)
	if p.waitingSince == 0 {
		return 0, nil
	}

	waited = time.Duration(now - p.waitingSince)
	if int64(waited) > queueDelay {
		q.dropAbandoned()
	}
	return waited, nil
}

// urgentSink marks the request that it is passed with.
type urgentSink struct{ Sink }

func (urgentSink) Urgent() bool { return true }

// Urgent returns a Sink with which Ask sends a short request, and gets its short reply, ahead of the frames that wait for a slow
// link. It is meant for the few requests that keep something from expiring.
func Urgent(s Sink) Sink { return urgentSink{s} }

// IsUrgent reports whether s is a result of Urgent. A Sink that wraps another passes this on in its own method Urgent.
func IsUrgent(s Sink) bool {
	marked, ok := s.(interface{ Urgent() bool })
	return ok && marked.Urgent()
}
