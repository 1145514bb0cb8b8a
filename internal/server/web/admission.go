package web

import (
	"cmp"
	"context"
	"time"

	"dmalloc/message"
)

// The grace periods are how long a request may take to transfer its next 64 KiB before another request, which needs its resources,
// may evict it. A request that finds no free slot is refused at once, but one that needs memory can wait. So the holders of memory
// get more time.
const (
	openGrace     = 250 * time.Millisecond
	transferGrace = 2 * time.Second
)

// ErrStopping refuses a request during shutdown.
var ErrStopping = message.Errorf(message.Unavailable, "this node is shutting down; try another node")

// enter admits a request: it keeps the request's connection from being evicted, and takes a slot in the pool of open requests.
// The call must leave afterwards, even if it was refused.
func (c *Call) enter() error {
	// Fill in what the pools need to know of the request: who sends it, and how to interrupt it.
	r := &c.request
	r.conn = connectionIn(c.R.Context())
	r.control = &c.W.control
	r.caller.token = c.credential
	if r.conn != nil {
		r.caller.address = r.conn.address
	}
	c.W.request = r

	tokensConfigured := len(*c.s.tokens.Load()) > 0
	if tokensConfigured && !c.Route.needsToken() { // an unauthenticated caller must not hold any resource
		return nil
	}

	if !r.conn.protect(c.credential) {
		return message.Errorf(message.Unavailable, "the connection was closed before the request started; nothing was changed")
	}
	// No pool limits the requests of an Unlimited route. Their protection therefore ends when the header is sent, or slow readers
	// could hold all connections.
	if c.Route.Unlimited {
		c.W.unprotectEarly = true
	}
	c.W.protected = r.conn // the response ends the protection

	// A stream counts as an open request only while its body arrives.
	streamWithoutBody := c.Route.Streams && c.R.ContentLength == 0
	if c.Route.Unlimited || streamWithoutBody {
		return nil
	}

	c.slot = c.s.open.newShare(r)
	if c.slot.tryGrow(1) || c.slot.displace() { // take a free slot, or that of a stalled request
		return nil
	}
	return message.Errorf(message.Busy,
		"this node has reached its limit of %d open requests; nothing was changed; retry later or try another node",
		c.s.open.limit)
}

// leave releases everything that the request holds.
func (c *Call) leave() {
	c.request.admitting.Do(func() {}) // disables AdmitWaiter: work that outlives the request must not take a slot
	if c.streaming {
		c.request.conn.addStreams(-1)
		c.unwatch() // stops watching for the revocation of the token
	}
	c.memory.release()
	c.slot.release()
	c.W.unprotect()
	c.W.request = nil // otherwise writes would fail for an evicted request, whose refusal has yet to be sent
}

// BecomeStream moves the request from the open requests to its route's pool of streams, until it ends. It reports false if that is full.
func (c *Call) BecomeStream() bool { return c.moveTo(cmp.Or(c.Route.streamPool, c.s.streams.slots)) }

// moveTo exchanges the request's slot for one in p, and counts the request as a stream. It reports false if p is full.
func (c *Call) moveTo(p *pool) bool {
	slot := p.newShare(&c.request)
	admitted := slot.tryGrow(1)
	if !admitted && p.grace > 0 { // a pool without a grace period never evicts
		admitted = slot.displace()
	}
	if !admitted {
		return false
	}

	c.slot.release()
	c.slot = slot
	c.streaming = true
	conn := c.request.conn
	conn.addStreams(1)

	// A stream must not outlive its token (AUTH4), so revoking the token closes the connection.
	c.unwatch = func() bool { return true } // the default, if there is nothing to watch
	if valid := c.credential.valid; conn != nil && valid != nil {
		c.unwatch = context.AfterFunc(valid, func() { _ = conn.Close() })
	}
	return true
}

// BeginStream admits a watch or a long poll.
func (c *Call) BeginStream() error {
	if c.s.streams.ctx.Err() != nil { // the server is shutting down
		return ErrStopping
	}
	if !c.BecomeStream() {
		return message.Errorf(message.Busy,
			"this node has reached its limit of %d watch streams; watch several documents or a prefix of keys in one stream, or try another node",
			c.s.streams.slots.limit)
	}
	return nil
}

// pagerCallHeader marks a request that a custom pager makes while it handles a call from the cluster. Its value is the handle
// that identifies that call.
const pagerCallHeader = "Pager-Call"

// maxHandle is more than the length of any handle.
const maxHandle = 64

// httpCaller implements caller.Caller. Through that interface, the node's client learns who has sent the request that it works
// for.
type httpCaller Call

// Account returns the name of the request's token, or "" if it has none.
func (c *httpCaller) Account() string { return cmp.Or(c.credential, anonymous).name }

// Identity returns the sender as a message.Caller, which says whether it is an administrator. That follows from the request's
// token and certificate. If the node uses neither tokens nor TLS, it follows from the Unix user at the other end of the
// connection.
func (c *httpCaller) Identity() uint64 {
	hasCredentials := c.R.TLS != nil || len(*c.s.tokens.Load()) > 0
	if !hasCredentials {
		return uint64(c.request.conn.localCaller())
	}

	// On a node with tokens, an anonymous request is for a public route, and has proved nothing.
	hasToken := c.credential != anonymous || len(*c.s.tokens.Load()) == 0
	isAdmin := hasToken && len(c.credential.scopes) == 0 && (*Call)(c).RequireRole(message.Admin, "") == nil
	if isAdmin {
		return uint64(message.AdminCaller)
	}
	return uint64(message.AnyCaller)
}

// PagerCall returns the handle in pagerCallHeader, or "" for an ordinary request.
func (c *httpCaller) PagerCall() string {
	handle := c.R.Header.Get(pagerCallHeader)
	return handle[:min(len(handle), maxHandle)]
}

// AdmitWaiter is called before the request waits for a custom pager. It moves the request from the pool of open requests to the
// pool of waiters. Otherwise waiting requests could use all open slots, and the pager could not send its answers.
//
// A request that the pager's handler itself makes goes to the pool of streams instead, because the pool of waiters could be full
// of requests that wait for this very handler.
//
// Only the first call has an effect. The first result says that the HTTP server limits this waiter, and is always true.
func (c *httpCaller) AdmitWaiter() (bool, error) {
	c.request.admitting.Do(func() {
		p := c.s.waiters
		if c.PagerCall() != "" {
			p = c.s.streams.slots
		}
		if !c.streaming && !(*Call)(c).moveTo(p) {
			c.request.refusal = message.Errorf(message.Busy,
				"this node has reached its limit of %d requests that wait for a pager; nothing was changed; retry later or try another node",
				p.limit)
		}
	})
	return true, c.request.refusal
}
