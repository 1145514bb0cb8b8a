package web

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/VictoriaMetrics/metrics"

	"dmalloc/internal/sys/syncmap"
)

// noRoute is the label of requests that match no route.
const noRoute = "none"

// stats counts and times requests by route and status. No label comes from client input, so cardinality is bounded.
type stats struct {
	set    *metrics.Set
	panics *metrics.Counter
	times  map[string]*metrics.PrometheusHistogram // by route
	series syncmap.Map                             // *series by outcome, which saves formatting a name for each request
}

// outcome is a route and the status of its response; 0 if the response was truncated.
type outcome struct {
	route  *Route // an element of Server.routes, or nil
	status int
}

// series holds the metrics of one outcome.
type series struct {
	count *metrics.Counter
	time  *metrics.PrometheusHistogram // nil without a route
}

func newStats(routes []Route, g *gate, features []Feature, streams *streams) *stats {
	s := &stats{set: metrics.NewSet(), times: map[string]*metrics.PrometheusHistogram{}}
	s.panics = s.set.NewCounter("dmalloc_http_panics_total")
	s.set.NewGauge("dmalloc_http_requests_open", func() float64 { return float64(g.open()) })
	for _, f := range features {
		for name, value := range f.Gauges {
			s.set.NewGauge(name, value)
		}
	}
	s.set.NewGauge("dmalloc_http_document_streams", func() float64 { return float64(streams.count()) })

	bounds := metrics.ExponentialBuckets(0.0001, 4, 10) // 0.1 ms to 26 s
	for i := range routes {
		label := routes[i].label()
		s.times[label] = s.set.NewPrometheusHistogramExt(fmt.Sprintf("dmalloc_http_request_seconds{route=%q}", label), bounds)
	}
	return s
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

	// The first request with an outcome creates its metrics.
	known, ok := s.series.Load(o)
	if !ok {
		code := "cut"
		if !cut {
			code = strconv.Itoa(o.status)
		}
		name := fmt.Sprintf("dmalloc_http_requests_total{route=%q,code=%q}", rt.label(), code)
		known = &series{count: s.set.GetOrCreateCounter(name), time: s.times[rt.label()]}
		s.series.Store(o, known)
	}

	m := known.(*series)
	m.count.Inc()
	if m.time != nil {
		m.time.Update(took.Seconds())
	}
}
