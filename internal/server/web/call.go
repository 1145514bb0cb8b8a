package web

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"dmalloc/internal/command/basis"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/text"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	DefaultTimeout = 5 * time.Second  // for a request's calls to the heap
	MaxTimeout     = 30 * time.Second // the limit of ?timeout=, unless the route's default is longer
	stepTimeout    = 10 * time.Second // for each step of a route whose default is longer
)

// Call is the state of one request.
type Call struct {
	s          *Server
	Route      *Route
	W          *response
	R          *http.Request
	Vars       []string      // the values of the path's placeholders, in order
	credential *credential   // the request's token
	Query      url.Values    // nil if the URL has no query
	Timeout    time.Duration // from ?timeout=, or the route's default
	sums       []checksum    // from the digest headers; the body must match them
	keyed      Heap          // the first heap that was bound to the Idempotency-Key, for lookups; nil without a key
	basis      *basis.Basis  // from the header Idempotency-Basis; nil if the request has none
	began      time.Time
	Undo       func() // a typed handler may set it; it runs if a successful response cannot be delivered

	// The remaining fields record what the request holds of the server's limited resources (pool.go).
	request   request     // what the pools know of this call
	slot      *share      // its slot in the pool of open requests or of streams; nil if the route does not count
	memory    *share      // its share of the memory for large buffers; nil until it needs one
	replies   replyBudget // charges what it fetches to memory, under WithMemory
	streaming bool        // the request counts as a stream
	unwatch   func() bool // for a stream: stops watching for the revocation of its token
}

// parseQuery parses the query string, and refuses unknown and repeated parameters.
func (c *Call) parseQuery() (err error) {
	if c.R.URL.RawQuery == "" {
		return c.setTimeout()
	}

	rt := c.Route
	if c.Query, err = url.ParseQuery(c.R.URL.RawQuery); err != nil {
		return message.Errorf(message.InvalidArgument, "invalid query string %s: %v", message.Quote(c.R.URL.RawQuery), err)
	}

	for name, err := range rt.Rejects { // parameters for which the route has a more helpful error
		if c.Query.Has(name) {
			return err
		}
	}
	for name, values := range c.Query {
		if name != "timeout" && !rt.takes(name) {
			return message.Errorf(message.InvalidArgument,
				"%s does not accept the parameter %s; valid parameters: %s", rt.Path, message.Quote(name), rt.parameters())
		}
		if len(values) > 1 {
			return message.Errorf(message.InvalidArgument,
				"parameter %s appears %d times; specify it only once", message.Quote(name), len(values))
		}
	}

	return c.setTimeout()
}

// setTimeout sets c.Timeout from ?timeout=, or else to the route's default.
func (c *Call) setTimeout() (err error) {
	c.Timeout = wait.Extend(c.R.Context(), DefaultTimeout) // longer in a cluster that is known to be slow
	if c.Route.Timeout > 0 {
		c.Timeout = c.Route.Timeout
	}

	given := c.Query.Get("timeout")
	if given == "" {
		return nil
	}
	longest := c.Route.timeoutLimit()
	if c.Query.Get(WatchParameter) == "true" {
		longest = MaxStreamTimeout
	}
	c.Timeout, err = parseTimeout(given, longest)
	return err
}

// parseTimeout parses a duration, or a whole number of seconds.
func parseTimeout(s string, most time.Duration) (time.Duration, error) {
	d, err := message.ParseDuration(s)
	if seconds, numberErr := strconv.ParseUint(s, 10, 16); numberErr == nil {
		d, err = time.Duration(seconds)*time.Second, nil
	}
	if err != nil || d <= 0 || d > most {
		return 0, message.Errorf(message.InvalidArgument,
			"invalid timeout %s: expected a duration between 1ms and %v, such as 2s or 500ms", message.Quote(s), most)
	}
	return d, nil
}

// Context returns a context with the request's timeout, for calls to the heap. Call it after reading the body, whose time is limited
// separately, by Limits.Stall.
func (c *Call) Context() (context.Context, context.CancelFunc) {
	rt := c.Route
	if rt.Long { // its work grows with the data
		return c.LongContext()
	}

	// A long default timeout allows time for work, not for an outage, so each step (one request to the cluster) gets a shorter
	// limit. That does not apply to a stream of events, or to a timeout that the caller has chosen.
	hasLongDefault := rt.Timeout > MaxTimeout && rt.Events == nil
	if hasLongDefault && c.Query.Get("timeout") == "" {
		return c.context(c.Timeout, wait.Extend(c.R.Context(), stepTimeout))
	}
	return c.context(c.Timeout, 0)
}

// LongContext is Context for work that grows with the data. The request's timeout applies to each step.
func (c *Call) LongContext() (context.Context, context.CancelFunc) {
	return c.context(FileTimeout, c.Timeout) // FileTimeout is 24 hours
}

// context returns a context that ends after total. If step is positive, it also limits each step of the work.
func (c *Call) context(total, step time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(c.R.Context(), total)
	if step > 0 {
		ctx = wait.WithStepTimeout(ctx, step)
	}
	return withCallerCheck(ctx, cancel), cancel // lets the work detect at once that the caller has closed its connection
}

// Multistep declares that the request makes several calls to the heap. From now on, those calls fail if a snapshot is restored
// between them, so that the request does not mix the states before and after the restore.
func (c *Call) Multistep() { c.R = c.R.WithContext(multistep.Begin(c.R.Context())) }

// Number returns the value of an integer parameter of the query, which must be from least to most. If the parameter is missing,
// it returns the argument absent.
func (c *Call) Number(name string, absent, least, most uint64) (uint64, error) {
	v := c.Query.Get(name)
	if v == "" {
		return absent, nil
	}
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil || n < least || n > most {
		return 0, message.Errorf(message.InvalidArgument,
			"invalid parameter %s=%s: expected an integer from %d to %d", name, message.Quote(v), least, most)
	}
	return n, nil
}

// Upload returns a reader of the body that fails beyond the route's limit. Handlers read a body only through it.
func (c *Call) Upload() *Upload {
	limits := c.s.cfg.Limits
	return &Upload{
		from:    http.MaxBytesReader(c.W.w, c.R.Body, c.Route.bodyLimit(limits)),
		control: &c.W.control,
		stall:   limits.Stall,
		sums:    c.sums,
		request: &c.request,
	}
}

// ReadFields reads a body that is a JSON object of the route's fields.
func (c *Call) ReadFields() (input.Members, error) {
	b, err := c.ReadText()
	if err != nil {
		return nil, err
	}
	return input.ParseMembers(b, c.Route.Body)
}

// ReadText reads a text body as UTF-8. It drops a byte-order mark, and converts UTF-16 into a copy.
func (c *Call) ReadText() ([]byte, error) {
	b, err := c.readBody()
	if err != nil {
		return nil, err
	}
	if b, err = text.Decode(b); err != nil {
		return nil, message.Errorf(message.InvalidArgument, "cannot read the request body: %v", err)
	}
	return b, nil
}

// readBody reads the whole body, up to the route's limit. Its memory stays reserved until ReleaseMemory or the end of the request.
func (c *Call) readBody() ([]byte, error) {
	return c.ReceiveAll(c.Upload(), c.Route.bodyLimit(c.s.cfg.Limits))
}

// WriteJSON sends v as the whole response. If the request is a listing that could not reach some companies, it sends nothing. It
// then returns an error that carries v, and the server responds with both.
func (c *Call) WriteJSON(status int, v any) error {
	if l := listing.From(c.R.Context()); l.Err() != nil {
		return incompleteError{l.Err(), l.Gaps().Missing, v}
	}
	return writeJSON(c.W, status, v)
}

// Config returns the server's configuration, with its defaults. The caller must not modify it.
func (c *Call) Config() *Config { return &c.s.cfg }

// Stopping returns a context that ends when the server begins to shut down. Streams and long polls must end with it.
func (c *Call) Stopping() context.Context { return c.s.streams.ctx }

// Heap returns the heap, without an Idempotency-Key.
func (c *Call) Heap() Heap { return c.s.cfg.Heap }

// ViewParam is the parameter of the routes that call Call.View.
var ViewParam = Param{
	Name:  "view",
	About: "cluster (the default) for the whole cluster, or node for only what this node can reach over its links to the others",
}

// View is Heap for a route that shows the cluster's state. With view=node, it returns the node's own client, which an
// injected partition affects, and own is true. Otherwise it prefers Config.Observer, which sees the whole cluster.
func (c *Call) View() (h Heap, own bool, err error) {
	view := c.Query.Get(ViewParam.Name)
	own = view == "node"
	if !own && view != "" && view != "cluster" {
		return nil, false, message.Errorf(message.InvalidArgument, "unknown view %s; use view=cluster or view=node", message.Quote(view))
	}
	if own || c.s.cfg.Observer == nil {
		return c.Heap(), own, nil
	}
	return c.s.cfg.Observer, false, nil
}

// Bind is Decoder.BindKey for a raw handler. It returns the heap that the request's changes must go to.
func (c *Call) Bind(arguments ...any) (Heap, error) { return c.keyedHeap(arguments...) }

// Classify returns the status, code and message with which the server would report err.
func (c *Call) Classify(err error) *StatusError { return c.s.classify(err) }

// ResolveAddress resolves an address, the name of an allocation, or a handle with an optional +OFFSET. Every heap address in a
// path, a query or a body goes through it.
func (c *Call) ResolveAddress(word string) (message.Addr, error) {
	if message.IsHandle(word) {
		return c.resolveHandle(word)
	}
	a, err := message.ParseAddr(word)
	if err == nil || !message.IsName(word) {
		return a, err
	}

	ctx, cancel := c.Context()
	defer cancel()
	named, lookupErr := c.Lookups().Named(ctx, word)
	if message.CodeOf(lookupErr) == message.NotAllocated { // the word is neither an address nor a known name, so report both
		return 0, message.Errorf(message.CodeOf(err), "%v; no allocation has this name either; GET /v1/names lists the names", err)
	}
	if lookupErr != nil {
		return 0, lookupErr
	}
	// The request's context remembers its lookups. If an earlier one found another allocation at this address, that allocation
	// has been freed since. Displaced then returns an error, so that the request does not use the wrong memory.
	return named, byname.From(ctx).Displaced()
}

// resolveHandle makes the request's accesses to the handle's addresses carry its serial.
func (c *Call) resolveHandle(word string) (message.Addr, error) {
	base, offset, err := input.CutOffset(word)
	if err != nil {
		return 0, err
	}
	var h message.Handle
	if err := h.UnmarshalText([]byte(base)); err != nil {
		return 0, err
	}
	if err := byname.From(c.R.Context()).Hold(h); err != nil {
		return 0, err
	}
	return c.NameOffset(h.Address, offset)
}

// NameOffset returns the address of NAME+offset, given the address that ResolveAddress returned for the name or handle. It refuses
// an offset beyond the end of that allocation.
func (c *Call) NameOffset(named message.Addr, offset uint64) (message.Addr, error) {
	if err := byname.From(c.R.Context()).CheckOffset(named, offset); err != nil {
		return 0, err
	}
	return input.AddOffset(named, offset)
}

// DefaultPage is the number of rows in a page of a listing.
const DefaultPage = 100

// MaxPage is the largest page that ?limit= may request.
const MaxPage = 1000

// MaxEscapedBody is enough for a JSON body with 1 MiB of data, even if each byte is escaped as \u0000.
const MaxEscapedBody = 6*message.MaxData + 4<<10

// Boolean reads a parameter that is true or false, and false if it is absent.
func (c *Call) Boolean(name string) (bool, error) {
	switch v := c.Query.Get(name); {
	case v == "true":
		return true, nil
	case v == "false" || !c.Query.Has(name):
		return false, nil
	default:
		return false, message.Errorf(message.InvalidArgument, "invalid parameter %s=%s: expected true or false", name, message.Quote(v))
	}
}
