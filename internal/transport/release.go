package transport

import (
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// This file detects old clients, which here are those from before data format 6. A hello does not say which release a client was
// built with, so the node sends the client a FORMAT request as a probe. Every released client answers requests. An old one does
// not know FORMAT, and answers InvalidArgument. Later ones answer Unsupported. "Release" in this file always means the version.
//
// Old clients cannot follow keys that have moved to another company, so only those that use keys or snapshots matter. A handler
// finds the answer in Peer.Release, and the node reports in its status whether it serves an old client.

const (
	releaseProbeID = 1 // the probe's frame ID; the only other request that a node sends to a client is that of layouts.go
	// oldClientGrace is how long an old client still counts as present after its connection has ended. It may be restarting.
	oldClientGrace = 10 * time.Minute
)

// Release is what a node learns about the version of a client.
type Release struct {
	// Known is closed when the client has answered.
	Known chan struct{}
	old   atomic.Bool
}

// Old reports whether the client is known to predate format 6.
func (r *Release) Old() bool { return r.old.Load() }

// noteRelease looks at each frame f from a client. It sends the probe when the client first uses keys or snapshots, and reports
// whether f is the answer to the probe.
func (c *conn) noteRelease(f *frame) bool {
	if c.release != nil {
		return c.takeReleaseAnswer(f)
	}

	if usesKeysOrSnapshots(f) {
		c.release = &Release{Known: make(chan struct{})}
		probe := &frame{kind: kindRequest, src: c.t.cfg.Self, dst: message.NoNode, id: releaseProbeID}
		c.sendOrClose(probe, message.New(message.FORMAT))
	}
	return false
}

// usesKeysOrSnapshots reports whether f is a request for keys or snapshots. It reads the operation without decoding the message.
func usesKeysOrSnapshots(f *frame) bool {
	if f.kind != kindRequest || len(f.payload) <= 1 {
		return false
	}
	switch message.Op(f.payload[1]) { // the second byte of an encoded message is its operation
	case message.GET, message.SCAN, message.CHANGE, message.PREPARE, message.FEED, message.FETCH: // FETCH reads snapshots
		return true
	}
	return false
}

// takeReleaseAnswer reports whether f is the client's answer to the probe, and records it.
func (c *conn) takeReleaseAnswer(f *frame) bool {
	if f.kind != kindReply || f.id != releaseProbeID {
		return false
	}
	r := c.release
	select {
	case <-r.Known:
		return false // a second reply is a protocol violation
	default:
	}

	a, err := message.Decode(f.payload)
	if err == nil && a.Status == message.InvalidArgument {
		r.old.Store(true)
		c.t.oldClients.connected.Add(1)
	}
	close(r.Known)
	return true
}

// oldClients tracks the connections of clients from before format 6.
type oldClients struct {
	connected      atomic.Int32
	lastDisconnect atomic.Pointer[time.Time] // when the most recent one closed
}

// disconnected records that a client's connection has closed. r may be nil.
func (o *oldClients) disconnected(r *Release) {
	if r != nil && r.Old() {
		o.lastDisconnect.Store(new(time.Now()))
		o.connected.Add(-1)
	}
}

// ServesOldClient reports whether a client from before format 6 uses keys or snapshots, or has disconnected only recently.
func (t *Transport) ServesOldClient() bool {
	if t.oldClients.connected.Load() > 0 {
		return true
	}
	left := t.oldClients.lastDisconnect.Load()
	return left != nil && time.Since(*left) < oldClientGrace
}
