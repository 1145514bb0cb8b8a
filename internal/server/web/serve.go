package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/caller"
	"dmalloc/message"
)

// StatusError is an HTTP error that a message.Code alone cannot express.
type StatusError struct {
	Status int
	Code   string
	Text   string
}

func (f *StatusError) Error() string { return f.Text }

// All responses share the values of these headers, so nothing may modify them.
var (
	noSniff = []string{"nosniff"}
	noStore = []string{"no-store"}
)

// ServeHTTP answers one request.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	begin := time.Now()
	dropped := s.dropsReply(r) // an injected fault: the request is served, but its response is lost
	if dropped {
		w = discarded{w}
	}
	a := newResponse(w, s.cfg.Limits.Stall)
	a.Header()["X-Content-Type-Options"] = noSniff
	a.Header()["Cache-Control"] = noStore

	var who *credential
	rt, err := s.serve(a, r, &who)

	// A failure after the header was sent truncates the response. If it is then shorter than its Content-Length, net/http closes the
	// connection, and the client notices. Without a Content-Length it would look complete, so abort the connection. Event streams
	// are exempt, because their clients reconnect.
	cut := err != nil && a.Status != 0 // Status is 0 until the header is sent
	if err != nil && !cut {
		s.fail(a, err)
	}
	s.stats.observe(rt, a.Status, time.Since(begin), cut)
	s.logRequest(r, rt, who, a.Status, err)

	looksComplete := cut && a.Header().Get("Content-Length") == "" && !strings.HasPrefix(a.Header().Get("Content-Type"), EventStream)
	if dropped || looksComplete {
		panic(http.ErrAbortHandler) // net/http closes the connection, or resets the stream of HTTP/2
	}
}

// serve validates a request and runs its handler. It returns the route, or nil if there is none, and sets token once it has
// accepted one. A caller without a token does not learn which routes exist.
func (s *Server) serve(a *response, r *http.Request, token **credential) (*Route, error) {
	method, preflight := s.isPreflight(r)        // in a CORS preflight, method is the one that the browser asks about
	rt, vars, allowed := s.find(method, r.URL)   // if rt is nil, allowed has the methods that the path does accept
	if err := s.sameSite(a, r, rt); err != nil { // WEB5
		return nil, err
	}
	if err := checkHeaderSize(r); err != nil {
		return nil, err
	}
	if preflight {
		return nil, s.allowPreflight(a, method)
	}

	if err := s.checkOwner(a, r); err != nil {
		return nil, err
	}
	if err := s.checkCluster(r); err != nil {
		return nil, err
	}
	who, err := s.authenticate(a, r, rt)
	if err != nil {
		return nil, err
	}
	*token = who

	// The profiler has no entry among the routes, and takes its own parameters. It needs the role admin, which is the default.
	if s.debug != nil && strings.HasPrefix(r.URL.Path, "/debug/pprof/") {
		profile := &Route{
			Method:    http.MethodGet,
			Path:      "/debug/pprof/",
			Scope:     ScopeFull,
			Unlimited: true,
			Handler:   HandleRaw((*Call).profile),
		}
		c := &Call{s: s, Route: profile, W: a, R: r, credential: who}
		if err := c.authorize(); err != nil {
			return nil, err
		}
		return nil, s.run(c)
	}
	if rt == nil {
		return nil, noSuchRoute(a, r, allowed)
	}

	c := &Call{
		s:          s,
		Route:      rt,
		W:          a,
		Vars:       vars,
		credential: who,
		began:      time.Now(),
	}
	// WithRestoreFence makes the request fail if a name that it has resolved is freed, or the heap is restored, before it uses
	// the address.
	ctx := client.WithRestoreFence(r.Context())
	ctx = caller.With(ctx, (*httpCaller)(c)) // lets the node's client find out who it works for
	c.R = r.WithContext(ctx)

	if err := c.authorize(); err != nil {
		return rt, err
	}
	if err := c.parseQuery(); err != nil {
		return rt, err
	}
	if err := cmp.Or(c.checkHeaders(), c.checkGeneration()); err != nil {
		return rt, err
	}

	if limit := rt.bodyLimit(s.cfg.Limits); r.ContentLength > limit { // Upload stops a body without a declared length
		return rt, TooLarge(limit)
	}
	if err := c.collectReceipts(); err != nil { // only if the request has the header Receipt
		return rt, err
	}
	if rt.Role == message.ReadWrite && r.Method != http.MethodGet && s.cfg.OnChange != nil {
		s.cfg.OnChange()
	}
	return rt, s.run(c)
}

// checkHeaderSize refuses a request whose request line and header fields, as HTTP/1.1 writes them, exceed maxHeader.
func checkHeaderSize(r *http.Request) error {
	size := len(r.Method) + len(r.RequestURI) + len(r.Host) + len("  HTTP/1.1\r\nHost: \r\n\r\n")
	for name, values := range r.Header {
		for _, v := range values {
			size += len(name) + len(v) + len(": \r\n")
		}
	}
	if size <= maxHeader {
		return nil
	}
	return &StatusError{
		Status: http.StatusRequestHeaderFieldsTooLarge,
		Code:   "too_large",
		Text: fmt.Sprintf("the URL and headers total %d bytes, but the limit is %d; nothing was changed; send fewer or shorter headers",
			size, maxHeader),
	}
}

// run calls a handler within the server's limits (WEB3), and recovers from a panic (WEB6).
func (s *Server) run(c *Call) (err error) {
	if err := s.gate.enter(); err != nil { // counts the handler for Close, and fails once the server is stopping
		return err
	}
	defer s.gate.leave()
	defer c.leave()                   // is needed even if enter fails
	if err := c.enter(); err != nil { // takes a slot among the open requests
		return err
	}

	defer func() {
		cause := recover()
		if cause == nil {
			return
		}
		s.stats.panics.Add(1)
		err = fmt.Errorf("panic: %v", cause)
		s.cfg.Report(err, debug.Stack())
	}()

	// If the outcome of a change is unknown, the error gets advice on retrying. InDoubt identifies the heap's last such change, so
	// WithRetryHint compares it with the value from before the handler.
	before := s.cfg.Heap.InDoubt()
	err = c.Route.Handler.serve(c)
	err = c.WithRetryHint(before, err)
	if message.CodeOf(err) == message.Internal {
		// An error without a code is a bug, unless it has an HTTP status, or the request was canceled or timed out.
		var known *StatusError
		if !errors.As(err, &known) && c.R.Context().Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
			s.cfg.Report(err, nil)
		}
	}
	return err
}

// fail writes the response to a request that did not succeed.
func (s *Server) fail(a *response, err error) {
	f := s.classify(err)
	a.Header().Del("ETag") // a read may fail after it has found its resource
	if f.Status == http.StatusServiceUnavailable {
		a.Header().Set("Retry-After", "1")
	}
	if mayBeCutOff(err, f) {
		// Behind a load balancer, a retry reaches another node only on a new connection, and a page cannot ask its browser for one.
		a.Header().Set("Connection", "close")
	}

	var body struct {
		Error struct {
			Code    string `json:"code"`
			Message string `json:"message"`
			lockHeldDetails
		} `json:"error"`
	}
	body.Error.Code = f.Code
	body.Error.Message = f.Text
	body.Error.lockHeldDetails = lockDetailsOf(err)

	var out any = body
	if partial, ok := errors.AsType[incompleteError](err); ok { // a listing also returns what it could reach
		out = partial.addTo(message.JSON(body))
	}
	_ = writeJSON(a, f.Status, out) // the client is not reading, so there is nobody to report to
}

// mayBeCutOff reports whether a request has failed as it does on a node that does not reach the others. f is the classified err.
func mayBeCutOff(err error, f *StatusError) bool {
	_, ownRefusal := errors.AsType[*StatusError](err) // the request has not waited for the cluster
	unserved := f.Code == message.Unavailable.String() || f.Code == message.Timeout.String()
	return unserved && !ownRefusal
}

// classify returns the status, the code and the message for an error.
func (s *Server) classify(err error) *StatusError {
	if f, ok := errors.AsType[*StatusError](err); ok {
		return f
	}
	code := message.CodeOf(err)
	if code == message.Internal { // also the code of any error that has none
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			code, err = message.Timeout, errors.New("the request timed out; the outcome is unknown; to retry a change safely, use an Idempotency-Key if the route accepts one")
		case errors.Is(err, context.Canceled):
			code, err = message.Canceled, errors.New("the request was canceled; the outcome is unknown")
		case errors.As(err, new(*fs.PathError)):
			code, err = message.Unavailable, fmt.Errorf("this node cannot use its disk: %w; check the disk, or try another node", err)
		case !s.cfg.Debug:
			err = errors.New("internal error: this is a bug in dmalloc; please report it, and include the request")
		}
	}
	return &StatusError{code.HTTPStatus(), code.String(), err.Error()}
}

// writeJSON encodes a value before it sends anything, so that the response has a Content-Length.
func writeJSON(a *response, status int, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode the response: %w", err)
	}
	return WriteBody(a, status, "application/json", append(b, '\n'))
}

// WriteBody sends b as the whole response.
func WriteBody(a *response, status int, contentType string, b []byte) error {
	a.Header().Set("Content-Type", contentType)
	a.Header().Set("Content-Length", strconv.Itoa(len(b)))
	a.WriteHeader(status)
	_, err := a.Write(b)
	return err
}

// lockHeldDetails is what the error of a refused acquisition adds to its code and message.
type lockHeldDetails struct {
	Holder string `json:"holder,omitempty"`
	LeftMS int64  `json:"ms_left,omitempty"`
}

func lockDetailsOf(err error) lockHeldDetails {
	if held, ok := errors.AsType[*client.LockHeldError](err); ok {
		return lockHeldDetails{held.Holder, max(held.Left.Milliseconds(), 1)}
	}
	return lockHeldDetails{}
}
