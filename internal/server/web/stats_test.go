package web

import (
	"strings"
	"testing"

	"dmalloc/internal/server/observe/metrics"
)

// The server's own metrics are present, with their help.
func TestMetricsOfHTTP(t *testing.T) {
	s, _ := newServer(t, nil)
	ask(s, "GET", "/v1/nodes", "")
	got := ask(s, "GET", "/metrics", "").Body.String()
	for _, want := range []string{"# TYPE dmalloc_http_request_seconds histogram\n", "# TYPE dmalloc_http_requests_total counter\n", "# HELP dmalloc_http_requests_open " + metrics.Help["dmalloc_http_requests_open"] + "\n", "# TYPE node_says gauge\nnode_says 1\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing", want)
		}
	}
}
