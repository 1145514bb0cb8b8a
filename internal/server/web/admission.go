package web

import (
	"cmp"
	"time"

	"dmalloc/message"
)

// How long a request may take for its next 64 KiB before it can be evicted, if another request needs what it holds. A request that
// finds no free place is refused at once, whereas one that needs memory can wait, so its holders get more time.
const (
	openPatience     = 250 * time.Millisecond
	transferPatience = 2 * time.Second
)

var errStopping = message.Errorf(message.Unavailable, "this node is shutting down; try another node")

// enter admits a request within the limit on open requests. The call must leave afterwards, even if it was refused.
func (c *call) enter() error {
	r := &c.request
	r.conn, r.control, r.caller.token = connectionIn(c.r.Context()), c.answer.control, c.holder
	if r.conn != nil {
		r.caller.address = r.conn.address
	}
	c.answer.request = r
	if len(c.s.tokens) > 0 && !c.route.needsToken() { // a caller without a token holds nothing
		return nil
	}
	if !r.conn.pin(c.holder) {
		return message.Errorf(message.Unavailable, "the connection was closed before the request started; nothing was changed")
	}
	if c.route.always { // nothing limits these, so they must not keep a connection for a slow reader
		c.answer.unpinEarly = true
	}
	c.answer.pinned = r.conn
	if c.route.always || c.route.streams && c.r.ContentLength == 0 { // a stream counts only while its body arrives
		return nil
	}
	if c.place = c.s.open.newShare(r); c.place.tryGrow(1) || c.place.displace() {
		return nil
	}
	return message.Errorf(message.Busy, "this node has reached its limit of %d open requests; nothing was changed; retry later or try another node", c.s.open.limit)
}

// leave releases everything that the request holds.
func (c *call) leave() {
	if c.streaming {
		c.request.conn.addStreams(-1)
	}
	c.memory.release()
	c.place.release()
	c.answer.unpin()
	c.answer.request = nil // the refusal of an evicted request can still be sent
}

// becomeStream moves the request from the open requests to its route's pool of streams, until it ends. It reports false if that is full.
func (c *call) becomeStream() bool {
	place := cmp.Or(c.route.streamPool, c.s.streams.places).newShare(&c.request)
	if !place.tryGrow(1) {
		return false
	}
	c.place.release()
	c.place, c.streaming = place, true
	c.request.conn.addStreams(1)
	return true
}

// beginStream admits a watch or a long poll.
func (c *call) beginStream() error {
	if c.s.streams.ctx.Err() != nil {
		return errStopping
	}
	if !c.becomeStream() {
		return message.Errorf(message.Busy, "this node has reached its limit of %d watch streams; watch several documents or a prefix of keys in one stream, or try another node", c.s.streams.places.limit)
	}
	return nil
}
