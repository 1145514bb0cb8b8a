package transport

import (
	"bytes"
	"fmt"

	"dmalloc/message"
)

// A client from before the previous release would misread the cluster. It would ask the wrong replicas of a register, for example.
// A node therefore serves a client only once it knows that the client supports the previous format (TRANSPORT20).
//
// A client states its format in its hello, where it can. If it does not, the node sends it a probe: a request with the field Caller,
// which came with format 9. Every released client answers requests, but an older one cannot decode this one, and says
// InvalidArgument. The node holds the client's requests until the answer arrives.

const (
	probeID = 1 // the frame ID of the only request that a node sends to a client
	// heldFrameCost is what a held frame counts beyond its payload, so that many short ones are bounded too.
	heldFrameCost = 256
)

// clientFormat is what a node knows about the format of a client. The zero value lets it be served. The connection's reader owns it.
type clientFormat struct {
	unknown   bool // the client has neither stated its format nor answered the probe
	probed    bool
	held      []frame // the requests that have arrived meanwhile
	heldBytes int
	tooOld    bool
}

// stateFormat puts the newest supported format into the incarnation field of a client's hello, which a client does not otherwise
// use. offerKeys needs the same field, and takes precedence.
func stateFormat(h hello) hello {
	if h.from == message.NoNode {
		h.incarnation = message.LatestFormat
	}
	return h
}

// checkFormat decides from a dialer's hello whether it needs the probe. If the hello names this node, the probe follows at once, and
// costs the client no round trip. Any other connection may begin with a ping, which takes the next frame for its reply.
func (c *conn) checkFormat(h hello) {
	c.format.unknown = h.from == message.NoNode && h.incarnation < message.PreviousFormat
	if c.format.unknown && h.to != message.NoNode {
		c.probe()
	}
}

// probe sends the probe, unless it has been sent.
func (c *conn) probe() {
	if c.format.probed {
		return
	}
	c.format.probed = true
	m := message.New(message.FORMAT)
	m.Caller = message.AdminCaller
	c.sendOrClose(&frame{kind: kindRequest, src: c.t.cfg.Self, dst: message.NoNode, id: probeID}, m)
}

// isPing reports whether f is the request of conn.ping.
func isPing(f *frame) bool {
	if f.kind != kindRequest || f.id != 0 {
		return false
	}
	m, err := message.Decode(f.payload)
	return err == nil && m.Op == message.TEST
}

// awaitFormat handles a frame from a client whose format is unknown.
func (c *conn) awaitFormat(f *frame) error {
	c.probe()
	if f.kind != kindReply || f.id != probeID {
		return c.hold(f)
	}

	answer, err := message.Decode(f.payload)
	if err != nil {
		return malformed("invalid answer to FORMAT: %v", err)
	}
	held := c.format.held
	c.format = clientFormat{tooOld: answer.Status == message.InvalidArgument}
	for i := range held {
		if err := c.dispatch(&held[i]); err != nil {
			return err
		}
	}
	return nil
}

// hold keeps a request for awaitFormat. A client can have no more ahead of its answer than its own queue holds.
func (c *conn) hold(f *frame) error {
	if err := c.validate(f); err != nil {
		return err
	}
	if c.format.heldBytes > c.t.cfg.Limits.Messages {
		return malformed("the client keeps sending requests, but does not answer FORMAT")
	}

	own := *f
	if own.transient {
		own.payload = bytes.Clone(own.payload)
		own.transient = false
	}
	c.format.held = append(c.format.held, own)
	c.format.heldBytes += heldFrameCost + len(own.payload)
	return nil
}

// refuseOldClient answers a request of a client that has failed the probe.
func (c *conn) refuseOldClient(f *frame) {
	f.claim.release()
	c.refuseRequest(f, message.Unsupported, fmt.Sprintf(
		"this program uses a dmalloc client from before data format %d, which the cluster does not serve; "+
			"nothing was changed; rebuild the program with the current client, or install the current dmalloc",
		message.PreviousFormat))
}
