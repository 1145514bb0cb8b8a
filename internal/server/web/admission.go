package web

import (
	"cmp"
	"context"
	"time"

	"dmalloc/internal/sys/caller"
	"dmalloc/message"
)

// How long a request may take for its next 64 KiB before it can be evicted, if another request needs what it holds. A request that
// finds no free slot is refused at once, whereas one that needs memory can wait, so its holders get more time.
const (
	openGrace     = 250 * time.Millisecond
	transferGrace = 2 * time.Second
)

// ErrStopping refuses a request during shutdown.
var ErrStopping = message.Errorf(message.Unavailable, "this node is shutting down; try another node")

// enter admits a request within the limit on open requests. The call must leave afterwards, even if it was refused.
func (c *Call) enter() error {
	r := &c.request
	r.conn, r.control, r.caller.token = connectionIn(c.R.Context()), c.W.control, c.credential
	if r.conn != nil {
		r.caller.address = r.conn.address
	}
	c.W.request = r
	c.R = c.R.WithContext(caller.With(c.R.Context(), (*httpCaller)(c)))
	if len(*c.s.tokens.Load()) > 0 && !c.Route.needsToken() { // a caller without a token holds nothing
		return nil
	}
	if !r.conn.pin(c.credential) {
		return message.Errorf(message.Unavailable, "the connection was closed before the request started; nothing was changed")
	}
	if c.Route.Unlimited { // nothing limits these, so they must not keep a connection for a slow reader
		c.W.unpinEarly = true
	}
	c.W.pinned = r.conn
	if c.Route.Unlimited || c.Route.Streams && c.R.ContentLength == 0 { // a stream counts only while its body arrives
		return nil
	}
	if c.slot = c.s.open.newShare(r); c.slot.tryGrow(1) || c.slot.displace() {
		return nil
	}
	return message.Errorf(message.Busy, "this node has reached its limit of %d open requests; nothing was changed; retry later or try another node", c.s.open.limit)
}

// leave releases everything that the request holds.
func (c *Call) leave() {
	c.request.admitting.Do(func() {}) // work that outlives the request must not take a place
	if c.streaming {
		c.request.conn.addStreams(-1)
		c.unwatch()
	}
	c.memory.release()
	c.slot.release()
	c.W.unpin()
	c.W.request = nil // the refusal of an evicted request can still be sent
}

// BecomeStream moves the request from the open requests to its route's pool of streams, until it ends. It reports false if that is full.
func (c *Call) BecomeStream() bool { return c.moveTo(cmp.Or(c.Route.streamPool, c.s.streams.slots)) }

func (c *Call) moveTo(p *pool) bool {
	place := p.newShare(&c.request)
	if !place.tryGrow(1) && !(p.grace > 0 && place.displace()) {
		return false
	}
	c.slot.release()
	c.slot, c.streaming = place, true
	c.request.conn.addStreams(1)
	c.unwatch = func() bool { return true }
	if conn, valid := c.request.conn, c.credential.valid; conn != nil && valid != nil { // a stream would outlast its token (AUTH4)
		c.unwatch = context.AfterFunc(valid, func() { _ = conn.Close() })
	}
	return true
}

// BeginStream admits a watch or a long poll.
func (c *Call) BeginStream() error {
	if c.s.streams.ctx.Err() != nil {
		return ErrStopping
	}
	if !c.BecomeStream() {
		return message.Errorf(message.Busy, "this node has reached its limit of %d watch streams; watch several documents or a prefix of keys in one stream, or try another node", c.s.streams.slots.limit)
	}
	return nil
}

// pagerCallHeader marks a request that a pager's handler makes. Its value is the handle of the handler's call.
const pagerCallHeader = "Pager-Call"

// maxHandle is more than the length of any handle.
const maxHandle = 64

// httpCaller implements caller.Caller, through which the node's client learns who makes a request.
type httpCaller Call

func (c *httpCaller) Account() string { return cmp.Or(c.credential, anonymous).name }

// Identity follows from the request's token and certificate, or from its Unix user if the node requires neither.
func (c *httpCaller) Identity() uint64 {
	hasCredentials := c.R.TLS != nil || len(*c.s.tokens.Load()) > 0
	if !hasCredentials {
		return uint64(c.request.conn.localCaller())
	}

	hasToken := c.credential != anonymous || len(*c.s.tokens.Load()) == 0
	isAdmin := hasToken && len(c.credential.scopes) == 0 && (*Call)(c).RequireRole(message.Admin, "") == nil
	if isAdmin {
		return uint64(message.AdminCaller)
	}
	return uint64(message.AnyCaller)
}

func (c *httpCaller) PagerCall() string {
	handle := c.R.Header.Get(pagerCallHeader)
	return handle[:min(len(handle), maxHandle)]
}

// AdmitWaiter moves the request out of the open requests, where it would crowd out the pager's answers. A handler's own requests
// become streams, because those that wait for the handler could fill any pool that they shared.
func (c *httpCaller) AdmitWaiter() (bool, error) {
	c.request.admitting.Do(func() {
		p := c.s.waiters
		if c.PagerCall() != "" {
			p = c.s.streams.slots
		}
		if !c.streaming && !(*Call)(c).moveTo(p) {
			c.request.refusal = message.Errorf(message.Busy, "this node has reached its limit of %d requests that wait for a pager; nothing was changed; retry later or try another node", p.limit)
		}
	})
	return true, c.request.refusal
}
