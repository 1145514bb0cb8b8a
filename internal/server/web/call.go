package web

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	saved "dmalloc/internal/core/text"
	"dmalloc/message"
)

const (
	defaultTimeout = 5 * time.Second  // what a request gives the heap
	maxTimeout     = 30 * time.Second // what ?timeout= may ask for, unless the request has more by itself
)

// call is one request on its way through a handler.
type call struct {
	s          *Server
	route      *route
	w          *response
	r          *http.Request
	vars       []string    // what the braces of the pattern stand for, in order
	credential *credential // whose token the request shows
	query      url.Values
	timeout    time.Duration
	sums       []checksum // that the body must have
	keyed      Heap       // for lookups; nil without an Idempotency-Key
	began      time.Time
	undo       func() // a typed handler may set it; it runs if a successful response cannot be delivered

	request   request
	slot      *share // among the open requests; nil if the route does not count
	memory    *share // nil until it needs a large buffer
	streaming bool   // the request counts as a stream
}

// parseQuery takes the parameters that the route knows, each at most once.
func (c *call) parseQuery() (err error) {
	rt := c.route
	if c.query, err = url.ParseQuery(c.r.URL.RawQuery); err != nil {
		return message.Errorf(message.InvalidArgument, "invalid query string %s: %v", message.Quote(c.r.URL.RawQuery), err)
	}
	for name, err := range rt.rejects {
		if c.query.Has(name) {
			return err
		}
	}
	for name, values := range c.query {
		if name != "timeout" && !rt.takes(name) {
			return message.Errorf(message.InvalidArgument, "%s does not accept the parameter %s; valid parameters: %s", rt.path, message.Quote(name), rt.parameters())
		}
		if len(values) > 1 {
			return message.Errorf(message.InvalidArgument, "parameter %s appears %d times; specify it only once", message.Quote(name), len(values))
		}
	}
	c.timeout = defaultTimeout
	if rt.timeout > 0 {
		c.timeout = rt.timeout
	}
	if v := c.query.Get("timeout"); v != "" {
		longest := rt.timeoutLimit()
		if c.query.Get(watchParameter) == "true" {
			longest = maxStreamTimeout
		}
		if c.timeout, err = parseTimeout(v, longest); err != nil {
			return err
		}
	}
	return nil
}

// parseTimeout reads 2s, 500ms, or a number of seconds.
func parseTimeout(s string, most time.Duration) (time.Duration, error) {
	d, err := message.ParseDuration(s)
	if n, e := strconv.ParseUint(s, 10, 16); e == nil {
		d, err = time.Duration(n)*time.Second, nil
	}
	if err != nil || d <= 0 || d > most {
		return 0, message.Errorf(message.InvalidArgument, "invalid timeout %s: expected a duration between 1ms and %v, such as 2s or 500ms", message.Quote(s), most)
	}
	return d, nil
}

// context is for what the request asks of the heap. It is asked for after the body was read, whose time is
// bounded by progress.
func (c *call) context() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(c.r.Context(), c.timeout)
	return withCallerCheck(ctx, cancel), cancel
}

// number reads a parameter that is a whole number; what is not given is absent.
func (c *call) number(name string, absent, least, most uint64) (uint64, error) {
	v := c.query.Get(name)
	if v == "" {
		return absent, nil
	}
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil || n < least || n > most {
		return 0, message.Errorf(message.InvalidArgument, "invalid parameter %s=%s: expected an integer from %d to %d", name, message.Quote(v), least, most)
	}
	return n, nil
}

// upload is the request's body, up to most bytes.
func (c *call) upload(most int64) *upload {
	return &upload{from: http.MaxBytesReader(c.w.w, c.r.Body, most), control: c.w.control, stall: c.s.cfg.Limits.Stall, sums: c.sums, request: &c.request}
}

// readFields reads a body that is a JSON object of the route's fields.
func (c *call) readFields() (members, error) {
	b, err := c.readText()
	if err != nil {
		return nil, err
	}
	return parseMembers(b, c.route.body)
}

// readText reads a text body as UTF-8. It drops a byte-order mark, and converts UTF-16 into a copy.
func (c *call) readText() ([]byte, error) {
	b, err := c.readBody()
	if err != nil {
		return nil, err
	}
	if b, err = saved.Decode(b); err != nil {
		return nil, message.Errorf(message.InvalidArgument, "cannot read the request body: %v", err)
	}
	return b, nil
}

// readBody reads the whole body, up to the route's limit. Its memory stays reserved until releaseMemory or the end of the request.
func (c *call) readBody() ([]byte, error) {
	most := cmp.Or(c.route.maxBody, c.s.cfg.Limits.JSON)
	if c.r.ContentLength > most {
		return nil, tooLarge(most)
	}
	return c.receiveAll(c.upload(most), most)
}

func (c *call) writeJSON(status int, v any) error { return writeJSON(c.w, status, v) }

// config returns the server's configuration, with its defaults. The caller must not modify it.
func (c *call) config() *Config { return &c.s.cfg }

// stopping returns a context that ends when the server begins to shut down. Streams and long polls must end with it.
func (c *call) stopping() context.Context { return c.s.streams.ctx }

// heapOf returns the heap as a feature's interface H, without an Idempotency-Key.
func heapOf[H any](c *call) H { return c.s.cfg.Heap.(H) }

// bind is decoder.bindKey for a raw handler. It returns the heap that the request's changes must go to.
func bind[H any](c *call, arguments ...any) (h H, err error) {
	heap, err := c.keyedHeap(arguments...)
	if err != nil {
		return h, err
	}
	return heap.(H), nil
}

// classify returns the status, code and message with which the server would report err.
func (c *call) classify(err error) *statusError { return c.s.classify(err) }

// resolveAddress resolves an address or the name of an allocation. Every heap address in a path, a query or a body goes through it.
func (c *call) resolveAddress(word string) (message.Addr, error) {
	a, err := message.ParseAddr(word)
	if err == nil || !message.IsName(word) {
		return a, err
	}
	ctx, cancel := c.context()
	defer cancel()
	named, nerr := c.lookups().Named(ctx, word)
	if message.CodeOf(nerr) == message.NotAllocated {
		return 0, message.Errorf(message.CodeOf(err), "%v; no allocation has this name either; GET /v1/names lists the names", err)
	}
	return named, nerr
}
