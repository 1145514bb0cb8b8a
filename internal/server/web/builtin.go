package web

import (
	"context"
	"net/http"
	"net/http/pprof"
	"slices"

	"dmalloc/internal/server/observe/metrics"
	"dmalloc/message"
)

// healthCheck is the response of /healthz and /readyz. Only /readyz sets Status and UnderReplicated, and only if the cluster
// tolerates fewer failures than usual although all data is available.
type healthCheck struct {
	OK              bool              `json:"ok"`
	Node            message.NodeID    `json:"node"`
	Status          string            `json:"status,omitempty"` // under_replicated
	UnderReplicated []UnderReplicated `json:"under_replicated,omitempty"`
}

// UnderReplicated is a company with fewer live owners than it should have; 0 is the directory.
type UnderReplicated struct {
	Company message.CompanyID `json:"company"`
	Missing int               `json:"missing"`
}

// index is the response of GET /v1.
type index struct {
	Node   message.NodeID `json:"node"`
	Routes []indexRow     `json:"routes"`
}

type indexRow struct {
	Method string `json:"method"`
	Path   string `json:"path"`
	About  string `json:"about"`
}

func serverRoutes() []Route {
	return []Route{
		{
			Method:  "GET",
			Path:    "/v1",
			Name:    "index",
			About:   "list all routes",
			Scope:   ScopeFull,
			Role:    message.ReadOnly,
			Status:  http.StatusOK,
			Handler: HandleSimple(listRoutes),
		},
		{
			Method:      "GET",
			Path:        "/metrics",
			Name:        "metrics",
			About:       "get this node's metrics in the Prometheus text format",
			Scope:       ScopeFull,
			Role:        message.ReadOnly,
			Status:      http.StatusOK,
			ContentType: "text/plain; version=0.0.4; charset=utf-8",
			Unlimited:   true,
			Handler:     HandleSimple(getMetrics),
		},
		{
			Method:    "GET",
			Path:      openPath,
			Name:      "healthz",
			About:     "check that the process is alive (liveness probe)",
			Scope:     ScopePublic,
			Status:    http.StatusOK,
			Unlimited: true,
			Handler:   HandleSimple(healthz),
		},
		{
			Method:      "GET",
			Path:        "/status/",
			Name:        "status",
			About:       "check that the process is alive; the response is one word of plain text",
			Scope:       ScopeFull,
			Role:        message.ReadOnly,
			Status:      http.StatusOK,
			ContentType: "text/plain; charset=utf-8",
			Unlimited:   true,
			Handler:     HandleSimple(pong),
		},
		{
			Method: "GET",
			Path:   "/readyz",
			Name:   "readyz",
			About: "check that every company on this node has a leader and can count on the node: " +
				"it is not catching up, cut off or shutting down, and its disk does not hang; " +
				"return 503 if not (readiness probe). Under-replicated companies are listed but count as ready",
			Scope:     ScopeFull,
			Role:      message.ReadOnly,
			Status:    http.StatusOK,
			Unlimited: true,
			Handler:   HandleSimple(readyz),
		},
		{
			Method:       "GET",
			Path:         "/openapi.json",
			Name:         "openapi",
			About:        "get the OpenAPI description of this API",
			Scope:        ScopeFull,
			Role:         message.ReadOnly,
			Status:       http.StatusOK,
			ContentType:  "application/json",
			Unlimited:    true,
			ResponseName: "OpenAPIDescription",
			Handler:      HandleRaw((*Call).openapi),
		},
	}
}

func listRoutes(_ context.Context, c *Call, _ Heap) (index, error) {
	out := index{Node: c.s.cfg.Node, Routes: []indexRow{}}
	for i := range c.s.routes {
		rt := &c.s.routes[i]
		out.Routes = append(out.Routes, indexRow{rt.Method, rt.Path, rt.About})
	}
	return out, nil
}

// getMetrics collects all samples before any is sent, so that the response is either complete or an error.
func getMetrics(_ context.Context, c *Call, _ Heap) ([]byte, error) {
	var all metrics.Samples
	c.s.stats.addMetrics(&all)
	if c.s.cfg.Metrics != nil {
		c.s.cfg.Metrics(&all)
	}
	return all.Text()
}

func healthz(_ context.Context, c *Call, _ Heap) (healthCheck, error) {
	return healthCheck{OK: true, Node: c.s.cfg.Node}, nil
}

// pong is a liveness probe that replies in plain text.
func pong(context.Context, *Call, Heap) ([]byte, error) { return []byte("pong"), nil }

func readyz(_ context.Context, c *Call, _ Heap) (healthCheck, error) {
	if c.s.cfg.Ready != nil {
		if err := c.s.cfg.Ready(); err != nil {
			return healthCheck{}, &StatusError{
				Status: http.StatusServiceUnavailable,
				Code:   message.Unavailable.String(),
				Text:   "not ready: " + err.Error(),
			}
		}
	}

	health := healthCheck{OK: true, Node: c.s.cfg.Node}
	if c.s.cfg.UnderReplicated != nil {
		health.UnderReplicated = c.s.cfg.UnderReplicated()
		if len(health.UnderReplicated) > 0 {
			health.Status = "under_replicated"
		}
	}
	return health, nil
}

// profiles serves pprof. Profiles reveal much about the process, so they require Config.Debug.
func profiles() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return mux
}

func (c *Call) profile() error {
	c.s.debug.ServeHTTP(c.W, c.R)
	return nil
}

// serverFeature returns the routes that describe the server itself, and the schemas that all features share.
func serverFeature() Feature {
	return Feature{
		Routes: slices.Concat(originRoutes(), serverRoutes()),
		TypeNames: map[string]string{
			"json.RawMessage":     "JSONValue",
			"message.Addr":        "Address",
			"web.healthCheck":     "HealthCheck",
			"web.UnderReplicated": "UnderReplicatedCompany",
			"web.nodeOrigins":     "OriginList",
			"web.index":           "RouteList",
			"web.indexRow":        "Route",
		},
		Schemas: explicitSchemas(),
	}
}
