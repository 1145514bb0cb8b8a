package transport

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"

	"dmalloc/message"
)

// This file handles incoming frames. A frame for this node goes to the matching callback of Config, or to the request that it
// answers. A frame for another node is relayed. If it comes from a client, it is proxied instead: this node sends it on as a
// request of its own, and passes the replies back. The node ID message.NoNode stands for a client, and the names that begin with
// "planted" are test hooks that are false in production.

// dispatch handles an incoming frame. An error means that the peer violated the protocol, and closes the connection.
func (c *conn) dispatch(f *frame) error {
	if c.format.unknown && !isPing(f) { // before validate, which accepts only requests from a client
		return c.awaitFormat(f)
	}
	if err := c.validate(f); err != nil {
		return err
	}
	if c.format.tooOld {
		c.refuseOldClient(f)
		return nil
	}

	t := c.t
	// The reader has already noted that the peer is running. A relayed frame shows that its source is running too.
	if l := t.link(f.src); l != nil && l != c.link {
		l.noteHeard()
	}
	if f.dst != t.cfg.Self {
		c.relay(f)
		return nil
	}

	// A transient payload is still in the reader's buffer, and is overwritten by the next read.
	if f.transient && f.kind == kindReply && message.HasData(f.payload) {
		f.payload = bytes.Clone(f.payload) // the caller retains the reply, whose Data points into the payload
	}

	switch f.kind {
	case kindRequest:
		if c.node != message.NoNode {
			return c.handleRequest(f, f.src, RoleNode, f.payload)
		}
		return c.handleRequest(f, message.NoNode, c.role, f.payload)
	case kindProxied:
		role, payload, err := parseProxied(f)
		if err != nil {
			return err
		}
		return c.handleRequest(f, message.NoNode, role, payload)
	case kindAlive:
		if f.id == progressID {
			c.noteMoved()
			break
		}
		t.link(f.src).noteReply()
		c.queue.noteReply()
		if w, ok := t.pending.get(f.id, f.src); ok { // the request stays pending
			w.alive(*f)
		}
	case kindReply, kindChunkAck:
		// The reader yields to the callers before it writes, so that their next requests share one write. A lone caller has
		// nobody to share with, and writes its next request itself, which saves a goroutine switch.
		if c.queue.inFlight.Load() > 1 {
			c.manyCallers = true
		}
		t.link(f.src).noteReply()
		c.queue.noteReply()
		if w, ok := t.pending.take(f.id, f.src); ok {
			w.reply(*f)
		} else {
			t.count(repliesDropped) // canceled, or its connection was lost
			c.queue.discardReply(f.id)
		}
	case kindRelayFailed:
		c.handleRelayFailure(f)
	case kindRaft:
		from, data, ok := c.checkIncarnations(f)
		if ok && t.cfg.Raft != nil {
			t.cfg.Raft(f.src, from, data)
		}
	case kindChunk:
		c.handleChunk(f)
	}
	return nil
}

// validate checks that the peer may send this kind of frame, with this source (TRANSPORT6).
func (c *conn) validate(f *frame) error {
	if f.kind == kindHello || f.kind == kindRefuse {
		return malformed("unexpected second handshake")
	}
	inClass := f.kind.class() == c.class || f.kind == kindRelayFailed
	if !inClass || f.kind >= kindPing {
		return malformed("unexpected frame kind %d on a %s connection", f.kind, c.class)
	}

	if c.node == message.NoNode {
		ownRequest := f.kind == kindRequest && f.src == message.NoNode && len(f.relays) == 0
		if !ownRequest {
			return malformed("a client may send only its own requests")
		}
		return nil
	}

	if f.src == message.NoNode || f.lastHop() != c.node {
		return malformed("node %s sent a frame that claims to be from node %s", c.node, f.lastHop())
	}
	return nil
}

// inboundRequest holds a request and the address for its reply, so that each request needs only one allocation. It outlives the
// frame and must not reference it.
type inboundRequest struct {
	c     *conn
	id    uint64
	src   message.NodeID   // the frame's source, to which the reply is routed; for a proxied request, the proxy
	from  message.NodeID   // the original sender; NoNode for a client
	path  []message.NodeID // the nodes that relayed the request, if it is traced
	claim *largeClaim      // released by the final reply; usually nil
	m     message.Message

	urgent bool // its replies may overtake others
}

// handleRequest decodes and authorizes a request, and passes it to Config.Handle. from is the original sender, NoNode for a
// client.
func (c *conn) handleRequest(f *frame, from message.NodeID, role Role, payload []byte) error {
	t := c.t
	x := &inboundRequest{c: c, id: f.id, src: f.src, from: from, claim: f.claim, urgent: f.urgent}
	c.use.requests.Add(1)
	m := &x.m
	if err := message.DecodeTo(m, payload); err != nil { // refuse the request, but keep the connection
		t.count(malformedFrames)
		r := message.New(message.OK)
		r.Status = message.InvalidArgument
		r.Text = err.Error()
		x.reply(r)
		return nil
	}

	if f.transient { // the next read overwrites the payload, and Data is the only field that points into it
		m.Data = bytes.Clone(m.Data)
	}
	m.Source = from
	m.Target = t.cfg.Self
	if m.Flags&message.Traced != 0 {
		x.path = f.path()
	}
	m.Path = x.path

	peer := Peer{
		Address:     c.address,
		Incarnation: c.incarnation,
		Role:        role,
		Since:       c.earliestRequest(), // the earliest time at which the request can have arrived (TRANSPORT9)
		Credential:  c.credential,
	}
	peer.Caller = c.callerOf(role, m) // on whose behalf the request is made (TRANSPORT17)
	if f.kind == kindProxied {
		peer.Credential = "unknown (relayed by a node)" // c.credential is the relay's, not the client's
	}

	if err := t.authorize(role, m); err != nil {
		if t.cfg.Refused != nil {
			t.cfg.Refused(peer, m.Op.String(), err)
		}
		x.reply(m.Fail(err))
		return nil
	}
	if t.cfg.Handle == nil {
		x.reply(m.Answer(message.Unsupported, "this endpoint does not serve requests"))
		return nil
	}
	c.handleInTurn(peer, x)
	return nil
}

// reply sends an ALIVE or the final reply on the connection that carried the request. nil ends the request without a reply.
func (x *inboundRequest) reply(a *message.Message) {
	c := x.c
	to := x.from
	if x.id == 0 && to != message.NoNode { // a one-way message from Tell
		return
	}

	if a == nil || a.Op != message.ALIVE { // the request has ended
		x.claim.release()
		c.use.requests.Add(-1)
	}
	if a == nil {
		return
	}

	own := *a // copy it: the caller may have cached a for retries of the request
	own.Source = c.t.cfg.Self
	own.Target = to
	own.Caller = message.AnyCaller // a may be a copy of the request
	if len(own.Path) == 0 {
		own.Path = x.path
	}

	back := frame{kind: kindReply, src: c.t.cfg.Self, dst: x.src, id: x.id, urgent: x.urgent}
	if a.Op == message.ALIVE {
		back.kind = kindAlive
	}
	result, err := c.send(&back, &own)

	// If the reply could not be queued, send a short error in its place.
	switch result {
	case putUnencodable:
		own = *message.New(message.OK)
		own.Status = message.Internal
		own.Text = fmt.Sprintf("node %s cannot encode its reply: %v", c.t.cfg.Self, err)
	case putFull: // only reads have long replies, so the request had no effect and Busy is safe
		c.t.count(requestsRefused)
		own = *message.New(message.OK)
		own.Status = message.Busy
		message.Set(&own, message.BusyReply{Overloaded: true})
		own.Text = fmt.Sprintf(
			"node %s has too many unread replies for this connection; read them before sending more requests", c.t.cfg.Self)
	default:
		return
	}
	own.Client = a.Client
	own.Seq = a.Seq
	own.Source = c.t.cfg.Self
	own.Target = to
	c.sendOrClose(&back, &own)
}

// refuseRequest answers a client's request without decoding it, whether it is for this node or for another.
func (c *conn) refuseRequest(f *frame, code message.Code, text string) {
	self := c.t.cfg.Self
	c.t.count(requestsRefused)
	if f.dst != self {
		c.sendOrClose(unsent(f.dst, code, "%s", text).failureFrame(self, f.src, f.id), nil)
		return
	}

	refusal := message.New(message.OK)
	refusal.Status = code
	refusal.Text = text
	if code == message.Busy { // the node has no memory for the request
		message.Set(refusal, message.BusyReply{Overloaded: true})
	}
	x := inboundRequest{c: c, id: f.id, src: f.src, from: message.NoNode}
	c.use.requests.Add(1)
	x.reply(refusal)
}

// checkIncarnations strips the incarnations from a raft or chunk frame. It returns the sender's incarnation, and the rest of the
// payload. ok is true only if the frame is addressed to this node's incarnation. A frame that was not relayed must also come from
// the incarnation in the peer's hello.
func (c *conn) checkIncarnations(f *frame) (from uint64, data []byte, ok bool) {
	if len(f.payload) >= incarnationsSize {
		to := binary.LittleEndian.Uint64(f.payload)
		from = binary.LittleEndian.Uint64(f.payload[8:])
		forUs := to == c.t.cfg.Incarnation
		wasRelayed := len(f.relays) > 0
		senderMatches := wasRelayed || from == c.incarnation
		if (forUs && senderMatches) || plantedIncarnation {
			return from, f.payload[incarnationsSize:], true
		}
	}
	c.t.count(otherIncarnation)
	return 0, nil, false
}

// handleChunk passes a snapshot chunk to Config.Chunk and acknowledges it. It may block on the disk, which throttles the sender.
func (c *conn) handleChunk(f *frame) {
	verdict := byte(chunkRefused)
	from, data, ok := c.checkIncarnations(f)
	if ok && c.t.cfg.Chunk != nil {
		accepted := c.t.cfg.Chunk(f.src, from, data)
		if accepted {
			verdict = chunkAccepted
		}
	}

	ack := &frame{
		kind:    kindChunkAck,
		src:     c.t.cfg.Self,
		dst:     f.src,
		id:      f.id,
		payload: []byte{verdict},
	}
	c.sendOrClose(ack, nil)
}

// relay forwards a frame that is addressed to another node, or proxies it if it comes from a client. If a request cannot be sent
// on, relay reports that to its source. Frames that loop or have too many hops are dropped silently.
func (c *conn) relay(f *frame) {
	t := c.t
	looped := (f.src == t.cfg.Self || f.relayedBy(t.cfg.Self)) && !plantedLoop
	tooManyHops := len(f.relays) >= maxHops*hopSize // relays holds the encoded node IDs, of hopSize bytes each
	isClient := t.cfg.Self == message.NoNode        // a client never relays
	if isClient || tooManyHops || looped {
		t.count(unroutable)
		return
	}

	// A request that may predate a stall is not relayed (TRANSPORT9).
	isRequest := f.kind.expectsReply() && f.kind != kindChunk
	if isRequest && t.cfg.Stalls.StalledSince(c.earliestRequest()) {
		e := unsent(f.dst, message.Unavailable, "node %s was suspended while it held the request; send it again", t.cfg.Self)
		c.sendOrClose(e.failureFrame(t.cfg.Self, f.src, f.id), nil)
		return
	}

	t.count(relayed)
	onward := *f
	onward.relays = f.relaysWith(t.cfg.Self)
	var e *LinkError
	if c.node == message.NoNode {
		e = c.proxy(f, &onward)
	} else {
		e = t.forward(&onward)
	}
	if e != nil && f.kind.expectsReply() {
		f.claim.release()
		c.sendOrClose(e.failureFrame(t.cfg.Self, f.src, f.id), nil)
	}
}

// proxy sends a client's request f on, under a request ID of this node. onward is the copy of f to send.
func (c *conn) proxy(f, onward *frame) *LinkError {
	t := c.t
	inFlight := c.numProxied.Add(1)
	if int(inFlight) > t.cfg.Limits.Proxied {
		c.numProxied.Add(-1)
		return unsent(f.dst, message.Busy,
			"node %s is already relaying %d requests for this client; wait for replies before sending more", t.cfg.Self, inFlight-1)
	}

	onward.src = t.cfg.Self
	onward.kind = kindProxied
	onward.prefix = []byte{byte(c.role)}
	onward.payload = c.withCaller(f.payload) // states who the client is, if the role does not tell
	client := &proxiedRequest{c: c, id: f.id, to: f.dst, claim: f.claim, urgent: f.urgent}
	_, e := t.sendRequest(onward, nil, pendingRequest{waiter: client})
	if e != nil {
		client.done()
		return e
	}

	// Report the request to the optional callback.
	if t.cfg.Proxied != nil {
		m := new(message.Message)
		if err := message.DecodeTo(m, f.payload); err == nil {
			t.cfg.Proxied(Peer{Address: c.address, Role: c.role, Credential: c.credential}, f.dst, m)
		}
	}
	return nil
}

// failureFrame returns the frame that tells the source of a request that a relay could not forward it. Its payload is one byte for
// the code, one for e.Sent, and the text.
func (e *LinkError) failureFrame(self, to message.NodeID, id uint64) *frame {
	sent := byte(0)
	if e.Sent && !plantedUnsent {
		sent = 1
	}
	text := e.Text
	if e.Err != nil {
		text += ": " + e.Err.Error()
	}
	text = text[:min(len(text), message.MaxText)]

	payload := append([]byte{byte(e.Code), sent}, text...)
	return &frame{kind: kindRelayFailed, src: self, dst: to, id: id, payload: payload}
}

// handleRelayFailure fails the request that a kindRelayFailed frame refers to.
func (c *conn) handleRelayFailure(f *frame) {
	if len(f.payload) < 2 || !message.Code(f.payload[0]).Valid() {
		c.t.count(malformedFrames)
		return
	}
	w, ok := c.t.pending.remove(f.id)
	if !ok {
		c.t.count(repliesDropped)
		return
	}

	code := message.Code(f.payload[0]) // see failureFrame
	if code == message.Unavailable {
		c.relayFailed.Store(true) // supervise then gives up this connection
	}
	w.fail(&LinkError{
		To:   w.to,
		Code: code,
		Sent: f.payload[1] != 0,
		Text: fmt.Sprintf("node %s could not relay the request: %s", f.src, sanitize(f.payload[2:])),
	})
}

// proxiedRequest is a client's request that this node has sent on under its own ID. It passes the replies back to the client.
type proxiedRequest struct {
	c     *conn
	id    uint64 // the request's ID on the client's connection
	to    message.NodeID
	claim *largeClaim // usually nil
	once  sync.Once

	urgent bool // its replies may overtake others
}

// done stops counting the request toward its client's limit. Only the first call has an effect.
func (r *proxiedRequest) done() {
	r.once.Do(func() { r.c.numProxied.Add(-1) })
	r.claim.release()
}

// mayOverstay reports whether the pending table may keep the request for longer than proxiedTimeout. It may if the client is
// still connected, and far from its limit.
func (r *proxiedRequest) mayOverstay() bool {
	connected := r.c.ctx.Err() == nil
	return connected && int(r.c.numProxied.Load()) < r.c.t.cfg.Limits.Proxied/2
}

// sendToClient passes on a reply or an ALIVE, under the ID that the client gave its request.
func (r *proxiedRequest) sendToClient(f frame) {
	back := f
	back.dst = message.NoNode
	back.id = r.id
	back.urgent = r.urgent
	back.relays = f.relaysWith(r.c.t.cfg.Self)

	result, _ := r.c.send(&back, nil)
	if result == putFull { // send a short error in its place
		r.fail(&LinkError{
			To:   r.to,
			Code: message.Busy,
			Sent: true,
			Text: "too many replies are unread; read them before sending more requests",
		})
	}
}

func (r *proxiedRequest) alive(f frame) { r.sendToClient(f) }

func (r *proxiedRequest) reply(f frame) {
	r.done()
	r.sendToClient(f)
}

func (r *proxiedRequest) fail(e *LinkError) {
	r.done()
	r.c.sendOrClose(e.failureFrame(r.c.t.cfg.Self, message.NoNode, r.id), nil)
}
