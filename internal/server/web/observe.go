package web

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"net/http/pprof"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/core/health"
	"dmalloc/message"
)

type nodeList struct {
	Nodes []client.Node `json:"nodes"`
}

type companyList struct {
	Companies []client.Company `json:"companies"`
}

type leaderList struct {
	Leaders []message.Tenure `json:"leaders"`
}

// healthCheck is the answer of /healthz and /readyz. Status and UnderReplicated are of /readyz only, and say that all is
// served, but can lose less than usual.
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

// index is the answer of /v1: what can be asked.
type index struct {
	Node   message.NodeID `json:"node"`
	Routes []indexRow     `json:"routes"`
}

type indexRow struct {
	Method string `json:"method"`
	Path   string `json:"path"`
	About  string `json:"about"`
}

func statusRoutes(p *broadcaster) []route {
	return []route{
		{method: "GET", path: "/v1/nodes", name: "listNodes", scope: scopeFull, role: message.ReadOnly, about: "list the nodes and their states",
			status: http.StatusOK, handler: handleSimple(listNodes)},
		{method: "GET", path: "/v1/status", name: "clusterStatus", scope: scopeFull, role: message.ReadOnly, about: "report whether the cluster is healthy, what is missing, and which nodes to bring back. This works without a quorum",
			status: http.StatusOK, unlimited: true, handler: handleSimple(clusterStatus)},
		{method: "GET", path: "/v1/picture", name: "picture", scope: scopeFull, role: message.ReadOnly, about: "get the cluster view that the web page draws: verdict, nodes, companies, links, faults and recent events. This works without a quorum",
			status: http.StatusOK, unlimited: true, handler: handleSimple(getPicture)},
		{method: "GET", path: "/v1/picture/watch", name: "watchPicture", scope: scopeFull, role: message.ReadOnly, about: "watch the cluster view as server-sent events: a state event with the response of GET /v1/picture, then a change event for each update. A change is a JSON merge patch (RFC 7386), except that nodes, companies and events are merged by id. A new state event follows any gap. If timeout is set, the stream ends after that time",
			status: http.StatusOK, contentType: eventStream, codes: []message.Code{message.Busy}, timeout: maxStreamTimeout, unlimited: true, events: &pictureStreamSchema, maxStreams: maxViewers, handler: handleRaw(p.watchPicture)},
	}
}

func companyRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/companies", name: "listCompanies", scope: scopeFull, role: message.ReadOnly, about: "list the companies with their address ranges, owners, leaders, terms and usage",
			status: http.StatusOK, handler: handleSimple(listCompanies)},
	}
}

func historyRoutes() []route {
	return []route{
		{method: "GET", path: "/v1/leaders", name: "listLeaders", scope: scopeFull, role: message.ReadOnly, about: "list the election history: which node led each company, and when",
			status: http.StatusOK, handler: handleSimple(listLeaders)},
		{method: "GET", path: "/v1/graph.dot", name: "graph", scope: scopeFull, role: message.ReadOnly, about: "get a graph of the heap or the cluster in the DOT language",
			query:  []param{{"what", "allocations (the default), cluster or elections"}},
			status: http.StatusOK, contentType: "text/vnd.graphviz; charset=utf-8", handler: handle(decodeGraph, graph)},
	}
}

func serverRoutes() []route {
	return []route{
		{method: "GET", path: "/v1", name: "index", scope: scopeFull, role: message.ReadOnly, about: "list all routes", status: http.StatusOK, handler: handleSimple(listRoutes)},
		{method: "GET", path: "/metrics", name: "metrics", scope: scopeFull, role: message.ReadOnly, about: "get this node's metrics in the Prometheus text format",
			status: http.StatusOK, contentType: "text/plain; version=0.0.4; charset=utf-8", unlimited: true, handler: handleSimple(getMetrics)},
		{method: "GET", path: openPath, name: "healthz", scope: scopePublic, about: "check that the process is alive (liveness probe)", status: http.StatusOK, unlimited: true, handler: handleSimple(healthz)},
		{method: "GET", path: "/status/", name: "status", scope: scopeFull, role: message.ReadOnly, about: "check that the process is alive; the response is one word of plain text", status: http.StatusOK, contentType: "text/plain; charset=utf-8", unlimited: true, handler: handleSimple(pong)},
		{method: "GET", path: "/readyz", name: "readyz", scope: scopeFull, role: message.ReadOnly, about: "check that every company on this node has a leader, and that the node is neither catching up after a start nor shutting down; return 503 if not (readiness probe). Under-replicated companies are listed but count as ready", status: http.StatusOK, unlimited: true, handler: handleSimple(readyz)},
		{method: "GET", path: "/openapi.json", name: "openapi", scope: scopeFull, role: message.ReadOnly, about: "get the OpenAPI description of this API", status: http.StatusOK, contentType: "application/json", unlimited: true, responseName: "OpenAPIDescription", handler: handleRaw((*call).openapi)},
	}
}

// nonNil makes an absent list an empty one.
func nonNil[T any](all []T) []T {
	if all == nil {
		return []T{}
	}
	return slices.Clone(all)
}

func listNodes(ctx context.Context, _ *call, h Heap) (nodeList, error) {
	all, err := h.Nodes(ctx)
	all = nonNil(all)
	for i := range all {
		all[i].Leads, all[i].Owns = nonNil(all[i].Leads), nonNil(all[i].Owns)
	}
	return nodeList{all}, err
}

// clusterStatus responds with 200 even if the cluster is unhealthy, because the request itself has succeeded.
func clusterStatus(ctx context.Context, _ *call, h Heap) (health.Report, error) {
	return h.Status(ctx)
}

func getPicture(ctx context.Context, _ *call, h Heap) (client.Picture, error) {
	return h.Picture(ctx)
}

func listCompanies(ctx context.Context, _ *call, h Heap) (companyList, error) {
	all, err := h.Companies(ctx)
	all = nonNil(all)
	for i := range all {
		all[i].Owners = nonNil(all[i].Owners)
	}
	return companyList{all}, err
}

func listLeaders(ctx context.Context, _ *call, h Heap) (leaderList, error) {
	all, err := h.Elections(ctx)
	return leaderList{nonNil(all)}, err
}

func decodeGraph(d *decoder) string {
	what := cmp.Or(d.query.Get("what"), "allocations")
	if !slices.Contains([]string{"allocations", "cluster", "elections"}, what) {
		d.invalidf("unknown graph %s; use what=allocations, cluster or elections", message.Quote(what))
	}
	return what
}

func graph(ctx context.Context, c *call, _ Heap, what string) ([]byte, error) {
	if c.config().Graph == nil {
		return nil, message.Errorf(message.Unsupported, "this node does not support graphs")
	}
	dot, err := c.config().Graph(ctx, what)
	return []byte(dot), err
}

func listRoutes(_ context.Context, c *call, _ Heap) (index, error) {
	out := index{Node: c.s.cfg.Node, Routes: []indexRow{}}
	for i := range c.s.routes {
		rt := &c.s.routes[i]
		out.Routes = append(out.Routes, indexRow{rt.method, rt.path, rt.about})
	}
	return out, nil
}

// getMetrics collects all samples before any is sent, so that the response is either complete or an error.
func getMetrics(_ context.Context, c *call, _ Heap) ([]byte, error) {
	var b bytes.Buffer
	c.s.stats.set.WritePrometheus(&b)
	if c.s.cfg.Metrics != nil {
		c.s.cfg.Metrics(&b)
	}
	return Families(b.Bytes()), nil
}

func healthz(_ context.Context, c *call, _ Heap) (healthCheck, error) {
	return healthCheck{OK: true, Node: c.s.cfg.Node}, nil
}

// pong is the liveness probe of older clients.
func pong(context.Context, *call, Heap) ([]byte, error) { return []byte("pong"), nil }

func readyz(_ context.Context, c *call, _ Heap) (healthCheck, error) {
	if c.s.cfg.Ready != nil {
		if err := c.s.cfg.Ready(); err != nil {
			return healthCheck{}, &statusError{http.StatusServiceUnavailable, message.Unavailable.String(), "not ready: " + err.Error()}
		}
	}
	v := healthCheck{OK: true, Node: c.s.cfg.Node}
	if c.s.cfg.UnderReplicated != nil {
		if v.UnderReplicated = c.s.cfg.UnderReplicated(); len(v.UnderReplicated) > 0 {
			v.Status = "under_replicated"
		}
	}
	return v, nil
}

// profiles serves Go's profiles of this process. They tell much about it, so only Config.Debug shows them.
func profiles() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return mux
}

func (c *call) profile() error {
	c.s.debug.ServeHTTP(c.w, c.r)
	return nil
}
