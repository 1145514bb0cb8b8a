package web

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"dmalloc/message"
)

// route describes one operation. Dispatch, access control, the index, /openapi.json and the metrics all derive from it (WEB4).
type route struct {
	method  string // GET serves HEAD too
	path    string // a placeholder such as {id} matches one segment
	name    string // the OpenAPI operation ID
	about   string
	scope   scope          // which tokens may use it (WEB9)
	role    message.Access // the role that it needs, if it needs a token (WEB13)
	handler handler

	query       []param
	rejects     map[string]error // specific errors for parameters that it does not take
	body        []field          // the fields of a JSON body
	rawBody     bool             // the body is raw bytes
	maxBody     int64            // the body's limit in bytes; 0 means the one in Limits
	requestName string           // the body's schema name; by default, the fields of acquireLock are an AcquireLockRequest

	status       int            // of success
	contentType  string         // the content type of success; "" means JSON
	response     any            // a value of the response's type; by default, the output of a typed handler
	responseName string         // the schema name of a JSON response that is written as raw bytes
	events       *streamSchema  // the server-sent events that it can respond with
	codes        []message.Code // its errors, besides those of every route

	keyed        bool   // it takes an Idempotency-Key
	directoryKey bool   // the directory stores the key, which needs format 6
	registerKey  bool   // the key belongs to a register write; see Heap.CanRemember
	unkeyed      string // why it takes no key, for a method other than GET
	checkWith    string // the request that shows whether it was applied, if a retry without a key could apply it twice

	receipts   bool          // its change can have a receipt, as can every change of a versioned resource
	ranged     bool          // it supports Range or Content-Range
	versioned  bool          // the resource has an ETag, and the route evaluates If-Match and If-None-Match
	timeout    time.Duration // the default for ?timeout=; 0 means 5 s
	unlimited  bool          // it is exempt from the limit on open requests
	streams    bool          // it counts as an open request only while its body arrives
	maxStreams int64         // a separate limit for its streams; 0 means that they share Limits.Streams

	segments   []string             // of the path
	pathParams map[string]pathParam // of its feature
	streamPool *pool                // nil without a separate limit
}

// param is a parameter of the query.
type param struct{ name, about string }

// routesOf joins the routes of features, and fills in their derived fields.
func routesOf(features []feature) (all []route) {
	for _, f := range features {
		for _, rt := range f.routes {
			rt.segments, rt.pathParams = strings.Split(rt.path, "/"), f.pathParams
			if rt.response == nil {
				rt.response = rt.handler.response
			}
			if rt.maxStreams > 0 {
				rt.streamPool = newPool(rt.maxStreams, 0)
			}
			all = append(all, rt)
		}
	}
	return all
}

func routes() []route { return routesOf(newFeatures()) }

func (rt *route) isPlaceholder(segment string) bool { return strings.HasPrefix(segment, "{") }

// match says whether the path is the route's, and what stands for its braces.
func (rt *route) match(segments []string) (vars []string, ok bool) {
	if len(segments) != len(rt.segments) {
		return nil, false
	}
	for i, s := range rt.segments {
		switch {
		case rt.isPlaceholder(s) && segments[i] != "":
			vars = append(vars, segments[i])
		case s != segments[i]:
			return nil, false
		}
	}
	return vars, true
}

// timeoutLimit is what ?timeout= may ask for.
func (rt *route) timeoutLimit() time.Duration { return max(maxTimeout, rt.timeout) }

func (rt *route) takes(parameter string) bool {
	return slices.ContainsFunc(rt.query, func(p param) bool { return p.name == parameter })
}

func (rt *route) parameters() string {
	names := "timeout"
	for _, p := range rt.query {
		names += ", " + p.name
	}
	return names
}

// find picks the route of a request. Without one, allowed are the methods that the path takes.
func (s *Server) find(method string, u *url.URL) (rt *route, vars, allowed []string) {
	segments := strings.Split(u.EscapedPath(), "/")
	for i, s := range segments { // a key may have a /, which is %2F then
		if plain, err := url.PathUnescape(s); err == nil {
			segments[i] = plain
		}
	}
	if method == http.MethodHead {
		method = http.MethodGet
	}
	for i := range s.routes {
		rt := &s.routes[i]
		vars, ok := rt.match(segments)
		if ok && rt.method == method {
			return rt, vars, nil
		}
		if ok {
			allowed = append(allowed, rt.method)
			if rt.method == http.MethodGet {
				allowed = append(allowed, http.MethodHead)
			}
		}
	}
	return nil, nil, allowed
}

// noSuchRoute refuses a request that has no route.
func noSuchRoute(a *response, r *http.Request, allowed []string) error {
	if len(allowed) == 0 {
		return &statusError{http.StatusNotFound, "not_found", "path " + message.Quote(r.URL.Path) + " not found; GET /v1 lists all routes"}
	}
	slices.Sort(allowed)
	allow := strings.Join(allowed, ", ")
	a.Header().Set("Allow", allow)
	return &statusError{http.StatusMethodNotAllowed, "method_not_allowed", message.Quote(r.URL.Path) + " does not support the method " + message.Quote(r.Method) + "; use " + allow}
}
