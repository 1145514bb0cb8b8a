package web

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// Route describes one operation. Dispatch, access control, the index, /openapi.json and the metrics all derive from it (WEB4).
type Route struct {
	Method  string // GET serves HEAD too
	Path    string // a placeholder such as {id} matches one segment
	Name    string // the OpenAPI operation ID
	About   string
	Scope   scope          // which tokens may use it (WEB9)
	Role    message.Access // the role that it needs, if it needs a token (WEB13)
	Handler Handler
	// Destructive is set if it deletes a whole table or the like. It is then logged, as every route for admins is.
	Destructive bool

	Query       []Param
	Rejects     map[string]error // specific errors for parameters that it does not take
	Body        []input.Field    // the fields of a JSON body
	RawBody     bool             // the body is raw bytes
	MaxBody     int64            // the body's limit in bytes; 0 means Limits.Body for a raw body, and otherwise Limits.JSON
	RequestName string           // the body's schema name; by default, the fields of acquireLock are an AcquireLockRequest

	Status       int            // of success
	ContentType  string         // the content type of success; "" means JSON
	Response     any            // a value of the response's type; by default, the output of a typed handler
	ResponseName string         // the schema name of a JSON response that is written as raw bytes
	Events       *StreamSchema  // the server-sent events that it can respond with
	Codes        []message.Code // its errors, besides those of every route

	Keyed     bool   // it takes an Idempotency-Key
	Basis     bool   // it takes an Idempotency-Basis, so its handler makes the change inside Call.OnBasis
	Unkeyed   string // why it takes no key, for a method other than GET
	CheckWith string // the request that shows whether it was applied, if a retry without a key could apply it twice

	Receipts   bool          // its change can have a receipt, as can every change of a versioned resource
	Ranged     bool          // it supports Range or Content-Range
	Versioned  bool          // the resource has an ETag, and the route evaluates If-Match and If-None-Match
	Timeout    time.Duration // the default for ?timeout=; 0 means 5 s
	Long       bool          // its work grows with the data, so the timeout applies to each step instead of the whole request
	Unlimited  bool          // it is exempt from the limit on open requests, as probes and metrics are
	Streams    bool          // it responds with a stream, and so counts as an open request only while its body arrives
	MaxStreams int64         // a separate limit for its streams; 0 means that they share Limits.Streams

	segments   []string             // of the path
	pathParams map[string]PathParam // of its feature
	streamPool *pool                // nil without a separate limit
}

// Param is a parameter of the query.
type Param struct{ Name, About string }

// routesOf joins the routes of features, and fills in their derived fields.
func routesOf(features []Feature) (all []Route) {
	for _, f := range features {
		for _, rt := range f.Routes {
			rt.segments = strings.Split(rt.Path, "/")
			rt.pathParams = f.PathParams
			if rt.Response == nil {
				rt.Response = rt.Handler.response
			}
			if rt.MaxStreams > 0 {
				rt.streamPool = newPool(rt.MaxStreams, 0) // 0: no grace period, so the pool never evicts
			}
			all = append(all, rt)
		}
	}
	return all
}

func routes() []Route { return routesOf(newFeatures()) }

func (rt *Route) isPlaceholder(segment string) bool { return strings.HasPrefix(segment, "{") }

// matches reports whether a path matches the route.
func (rt *Route) matches(segments []string) bool {
	return slices.EqualFunc(rt.segments, segments, func(want, got string) bool {
		return want == got || (rt.isPlaceholder(want) && got != "")
	})
}

// takeVars returns the values of the placeholders in a path that matches the route. It overwrites segments with them.
func (rt *Route) takeVars(segments []string) []string {
	vars := segments[:0]
	for i, s := range rt.segments {
		if rt.isPlaceholder(s) {
			vars = append(vars, segments[i])
		}
	}
	return vars
}

// bodyLimit returns the maximum size of a request's body (WEB3).
func (rt *Route) bodyLimit(l Limits) int64 {
	if rt.RawBody {
		return cmp.Or(rt.MaxBody, l.Body)
	}
	return cmp.Or(rt.MaxBody, l.JSON)
}

// timeoutLimit returns the maximum of ?timeout=.
func (rt *Route) timeoutLimit() time.Duration { return max(MaxTimeout, rt.Timeout) }

func (rt *Route) takes(parameter string) bool {
	return slices.ContainsFunc(rt.Query, func(p Param) bool { return p.Name == parameter })
}

// parameters lists the names of the route's query parameters, for error messages.
func (rt *Route) parameters() string {
	names := "timeout"
	for _, p := range rt.Query {
		names += ", " + p.Name
	}
	return names
}

// find returns the route of a request. If there is none, allowed lists the methods that the path supports.
func (s *Server) find(method string, u *url.URL) (rt *Route, vars, allowed []string) {
	segments := strings.Split(u.EscapedPath(), "/")
	for i, segment := range segments { // a key may contain a /, escaped as %2F
		if plain, err := url.PathUnescape(segment); err == nil {
			segments[i] = plain
		}
	}
	if method == http.MethodHead {
		method = http.MethodGet
	}

	for i := range s.routes {
		if rt := &s.routes[i]; rt.matches(segments) && rt.Method == method {
			return rt, rt.takeVars(segments), nil
		}
	}

	for i := range s.routes {
		rt := &s.routes[i]
		if !rt.matches(segments) {
			continue
		}
		allowed = append(allowed, rt.Method)
		if rt.Method == http.MethodGet {
			allowed = append(allowed, http.MethodHead)
		}
	}
	return nil, nil, allowed
}

// noSuchRoute refuses a request that has no route.
func noSuchRoute(a *response, r *http.Request, allowed []string) error {
	if len(allowed) == 0 {
		text := "path " + message.Quote(r.URL.Path) + " not found; GET /v1 lists all routes"
		if strings.HasPrefix(r.URL.Path, "/v1/tables/") {
			text += "; write a slash in a key as %2F"
		}
		return &StatusError{http.StatusNotFound, "not_found", text}
	}

	slices.Sort(allowed)
	allow := strings.Join(allowed, ", ")
	a.Header().Set("Allow", allow)
	return &StatusError{
		Status: http.StatusMethodNotAllowed,
		Code:   "method_not_allowed",
		Text:   message.Quote(r.URL.Path) + " does not support the method " + message.Quote(r.Method) + "; use " + allow,
	}
}
