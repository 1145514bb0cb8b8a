package transport

import (
	"time"

	"dmalloc/message"
)

// On a slow link, one long frame takes seconds, and every frame after it waits. A client that saw only whole frames would take
// its node for dead. This file gives it two ways to tell a slow link from a silent node (TRANSPORT18):
//
//   - Moved says when a part of a long frame last passed, in either direction. The client sees the parts that it receives. It
//     cannot see the parts that it sends, because a port forward accepts megabytes at once, and so does the kernel of a frozen
//     node. The node therefore reports them.
//   - Barrier finds out when a request and its reply can no longer be waiting in a queue.

// progressInterval is how long a frame must have been arriving to count as slow, and the time between two reports of its
// progress. It is a quarter of the time for which a client lets a node be silent.
const progressInterval = 30 * time.Millisecond

// progressID is the ID of the alive frames that report progress. No request has it.
const progressID = 0

// progressReader reads from the socket of a connection, and notices a frame that arrives in parts. It reads no clock for a frame
// that arrives at once. Only the connection's reader uses it.
type progressReader struct {
	c       *conn
	inFrame bool  // a part of the next frame has been read
	since   int64 // the timestamp of the frame's first part, or of its last report; 0 until the frame is known to have parts

	// firstReport reports a frame's first part without waiting for the second, which may be long in coming. nil until needed.
	firstReport *time.Timer
}

func (r *progressReader) Read(p []byte) (int, error) {
	if r.inFrame {
		r.notePart()
	}
	r.inFrame = true
	return r.c.nc.Read(p)
}

// endFrame records that a frame is complete. buffered is the number of bytes that have been read beyond it. They count as a part
// of the next frame, because a link that delivers in bursts may split no frame into more than two parts.
func (r *progressReader) endFrame(buffered int) {
	r.cancelFirstReport()
	r.inFrame = buffered > 0
	r.since = 0
}

// notePart handles the arrival of bytes that have not completed their frame.
func (r *progressReader) notePart() {
	c := r.c
	atClient := c.t.cfg.Self == message.NoNode
	fromClient := c.node == message.NoNode
	if !atClient && !fromClient { // nodes judge each other by whole frames
		return
	}

	now := c.t.now()
	if atClient {
		c.link.heard.Store(now)
	}
	if r.since == 0 {
		r.since = now
		r.scheduleFirstReport()
	}
	if time.Duration(now-r.since) < progressInterval {
		return
	}

	r.since = now
	c.reportProgress()
}

func (r *progressReader) scheduleFirstReport() {
	if r.firstReport == nil {
		r.firstReport = time.AfterFunc(progressInterval, r.c.reportProgress)
	} else {
		r.firstReport.Reset(progressInterval)
	}
}

func (r *progressReader) cancelFirstReport() {
	if r.since != 0 {
		r.firstReport.Stop()
	}
}

// reportProgress lets the client know that a part of a slow frame has arrived, whichever side has received it.
func (c *conn) reportProgress() {
	if c.t.cfg.Self == message.NoNode {
		c.noteMoved()
		return
	}

	report := frame{kind: kindAlive, src: c.t.cfg.Self, dst: message.NoNode, id: progressID, urgent: true}
	_, _ = c.send(&report, message.New(message.ALIVE)) // if the queue is full, the client has other bytes to receive
}

// noteMoved records that the bytes for which c.link was just heard show a slow frame's progress.
func (c *conn) noteMoved() {
	if c.dialedFor != nil {
		c.dialedFor.moved.Store(c.link.heard.Load())
	}
}

// Moved returns when a slow frame last made progress on a client's way to or from a node, or the zero time if none has. If
// another node relays, that shows nothing about the node itself, except that its reply may have to wait.
func (t *Transport) Moved(to message.NodeID) time.Time {
	l, e := t.nextLink(to)
	if e != nil {
		return time.Time{}
	}
	return t.timeOf(l.moved.Load())
}

// maxProgressGap is the longest pause between the parts of a slow frame. At 1 Mbit/s, a TLS record or the buffer of a port
// forward takes a quarter of a second, and several connections may take turns.
const maxProgressGap = 2 * time.Second

// Moving reports whether a slow frame is probably on its way to or from a node, so that a probe would have to wait for it.
func (t *Transport) Moving(to message.NodeID) bool { return time.Since(t.Moved(to)) < maxProgressGap }

// Barrier sends a probe after the request with the given ID, on the same connection, and calls passed when the peer has answered.
// A connection keeps its frames in order. So by then the request has reached the peer, and any reply that the peer had already
// sent has arrived. The peer is the first hop, so that no link between nodes can lose the probe.
//
// passed must not block. It is also called if the request is no longer pending, or the connection fails. If the probe cannot be
// sent now, because the connection is still being dialed or its queue is full, ok is false. probe can be passed to Forget.
func (t *Transport) Barrier(id uint64, passed func()) (probe uint64, ok bool) {
	request := t.pending.find(id)
	q := request.queue
	if q == nil {
		passed()
		return 0, true
	}
	peer := q.peer.Load()
	if peer == nil {
		return 0, false
	}

	m := message.New(message.TEST)
	m.Source = t.cfg.Self
	m.Target = peer.node
	m.Final = peer.node
	f := frame{kind: kindRequest, src: t.cfg.Self, dst: peer.node, urgent: request.urgent}
	sink := Funcs(nil, func(*message.Message, error) { passed() })
	probe, e := t.sendThrough(peer, q, &f, m, pendingRequest{sink: sink, local: true})
	return probe, e == nil
}

// Retired reports whether a pending request was sent on a connection that has since been given up. A copy of it would
// take another connection.
func (t *Transport) Retired(id uint64) bool {
	q := t.pending.find(id).queue
	return q != nil && q.retired.Load()
}
