package web

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"dmalloc/message"
)

// route is one thing that can be asked. Dispatch, the index, /openapi.json and the metrics read it here (WEB4).
type route struct {
	method    string // GET serves HEAD too
	path      string // with {addr}, {id} and {name} for one segment each
	name      string // the operation's id
	scope     scope  // who may use it
	about     string
	query     []param
	body      []field // a JSON object of these
	bytes     bool    // the body is bytes
	most      int64   // of the body, if not what Limits say
	status    int     // of success
	kind      string  // content type of success; "" is JSON
	answer    any     // a value of the type that success answers; nil is no body, or what kind says
	codes     []message.Code
	keyed     bool          // takes an Idempotency-Key
	catalog   bool          // the directory remembers its key, which needs format 6
	unkeyed   string        // why not, for a method other than GET
	provable  bool          // its change can have a receipt, as can every change of what is versioned
	ranged    bool          // of its bytes, a part can be asked for with Range, or sent with Content-Range
	versioned bool          // what it is about has an ETag, and heeds If-Match and If-None-Match
	patience  time.Duration // what it gives the heap unless ?timeout= says otherwise; 0 is 5 s
	always    bool          // also while too many requests are under way
	streams   bool          // it goes on for long, and has a bound of its own
	handle    handler

	segments []string // of path
}

// param is a parameter of the query.
type param struct{ name, about string }

// routes joins the rows of all features, in the order of the index and of /openapi.json. Each feature keeps its rows in
// its own file. It is a function, because the index walks the table that holds it.
func routes() []route {
	all := slices.Concat(
		allocationRoutes(), memoryRoutes(), transactionRoutes(), batchRoutes(), nameRoutes(), snapshotRoutes(), leaseRoutes(),
		registerRoutes(), documentRoutes(), documentWatchRoutes(), documentToolRoutes(), pagerRoutes(),
		tableRoutes(), transferRoutes(), lockRoutes(), receiptRoutes(), jobRoutes(),
		statusRoutes(), memberRoutes(), controlRoutes(), faultRoutes(), monkeyRoutes(),
		companyRoutes(), recoveryRoutes(), masterRoutes(), historyRoutes(),
		pageRoutes(), originRoutes(), serverRoutes(),
	)
	for i := range all {
		if all[i].answer == nil {
			all[i].answer = all[i].handle.response
		}
		all[i].segments = strings.Split(all[i].path, "/")
	}
	return all
}

func (rt *route) variable(segment string) bool { return strings.HasPrefix(segment, "{") }

// match says whether the path is the route's, and what stands for its braces.
func (rt *route) match(segments []string) (vars []string, ok bool) {
	if len(segments) != len(rt.segments) {
		return nil, false
	}
	for i, s := range rt.segments {
		switch {
		case rt.variable(s) && segments[i] != "":
			vars = append(vars, segments[i])
		case s != segments[i]:
			return nil, false
		}
	}
	return vars, true
}

// longest is what ?timeout= may ask for.
func (rt *route) longest() time.Duration { return max(maxTimeout, rt.patience) }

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

// missing refuses a request that has no route.
func missing(a *answer, r *http.Request, allowed []string) error {
	if len(allowed) == 0 {
		return &failure{http.StatusNotFound, "not_found", "path " + message.Quote(r.URL.Path) + " not found; GET /v1 lists all routes"}
	}
	slices.Sort(allowed)
	allow := strings.Join(allowed, ", ")
	a.Header().Set("Allow", allow)
	return &failure{http.StatusMethodNotAllowed, "method_not_allowed", message.Quote(r.URL.Path) + " does not support the method " + message.Quote(r.Method) + "; use " + allow}
}
