package web

import (
	"maps"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"dmalloc/internal/server/observe/metrics"
	"dmalloc/internal/sys/syncmap"
)

// noRoute is the label of requests that match no route.
const noRoute = "none"

// stats counts and times requests by route and status. No label comes from client input, so cardinality is bounded.
type stats struct {
	panics atomic.Uint64
	gauges map[string]func() float64 // by name
	counts syncmap.Map               // *atomic.Uint64 by outcome
	times  map[*Route]metrics.Histogram
}

// outcome is a route and the status of its response; 0 if the response was truncated.
type outcome struct {
	route  *Route // an element of Server.routes, or nil
	status int
}

// timeBuckets are the upper bounds, in seconds, of the buckets of request times.
var timeBuckets = []float64{0.0001, 0.0004, 0.0016, 0.0064, 0.0256, 0.1024, 0.4096, 1.6384, 6.5536, 26.2144}

func newStats(routes []Route, g *gate, features []Feature, streams *streams) *stats {
	s := &stats{times: map[*Route]metrics.Histogram{}}
	s.gauges = map[string]func() float64{
		"dmalloc_http_requests_open":    func() float64 { return float64(g.open()) },
		"dmalloc_http_document_streams": func() float64 { return float64(streams.count()) },
	}
	for _, f := range features {
		maps.Copy(s.gauges, f.Gauges)
	}
	for i := range routes {
		s.times[&routes[i]] = metrics.NewHistogram("dmalloc_http_request_seconds", timeBuckets, "route", routes[i].label())
	}
	return s
}

// addMetrics adds the HTTP server's own samples.
func (s *stats) addMetrics(out *metrics.Samples) {
	out.Add("dmalloc_http_panics_total", s.panics.Load())
	for name, value := range s.gauges {
		out.Add(name, value())
	}
	for _, h := range s.times {
		out.AddObserved(h)
	}
	for key, count := range s.counts.Range {
		o := key.(outcome)
		code := "cut"
		if o.status != 0 {
			code = strconv.Itoa(o.status)
		}
		out.Add("dmalloc_http_requests_total", count.(*atomic.Uint64).Load(), "route", o.route.label(), "code", code)
	}
}

// label returns the route's name in metrics and messages. The route may be nil.
func (rt *Route) label() string {
	if rt == nil {
		return noRoute
	}
	return rt.Method + " " + rt.Path
}

// observe records a request. A truncated response counts under the code "cut".
func (s *stats) observe(rt *Route, status int, took time.Duration, cut bool) {
	o := outcome{rt, status}
	switch {
	case cut:
		o.status = 0
	case status == 0:
		o.status = http.StatusOK // net/http sends it for a handler that wrote nothing
	}

	count, ok := s.counts.Load(o)
	if !ok {
		count, _ = s.counts.LoadOrStore(o, new(atomic.Uint64))
	}
	count.(*atomic.Uint64).Add(1)
	if h := s.times[rt]; h != nil {
		h.Observe(took.Seconds())
	}
}
