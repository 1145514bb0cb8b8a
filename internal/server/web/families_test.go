package web

import (
	"strings"
	"testing"

	"dmalloc/internal/server/web/exposition"
)

func TestFamilies(t *testing.T) {
	got := string(exposition.Families([]byte(`b_total{x="1"} 1
a_seconds_bucket{op="r",le="1"} 1
z_count 4
b_total{x="2"} 2
# a comment

a_seconds_bucket{op="r",le="+Inf"} 2
s_seconds{quantile="0.5"} 0.1
a_seconds_sum{op="r"} 3
dmalloc_boot 7
a_seconds_count{op="r"} 2
s_seconds_sum 1
s_seconds_count 5
go_gc_cpu_seconds_total 9`)))
	want := `# HELP a_seconds a seconds.
# TYPE a_seconds histogram
a_seconds_bucket{op="r",le="1"} 1
a_seconds_bucket{op="r",le="+Inf"} 2
a_seconds_sum{op="r"} 3
a_seconds_count{op="r"} 2
# HELP b_total b.
# TYPE b_total counter
b_total{x="1"} 1
b_total{x="2"} 2
# HELP dmalloc_boot Number of times this node has started.
# TYPE dmalloc_boot gauge
dmalloc_boot 7
# HELP go_gc_cpu_seconds_total Go runtime metric: gc cpu seconds.
# TYPE go_gc_cpu_seconds_total counter
go_gc_cpu_seconds_total 9
# HELP s_seconds s seconds.
# TYPE s_seconds summary
s_seconds{quantile="0.5"} 0.1
s_seconds_sum 1
s_seconds_count 5
# HELP z_count z count.
# TYPE z_count untyped
z_count 4
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// The server's own metrics are present, with their help.
func TestMetricsOfHTTP(t *testing.T) {
	s, _ := newServer(t, nil)
	ask(s, "GET", "/v1/nodes", "")
	got := ask(s, "GET", "/metrics", "").Body.String()
	for _, want := range []string{"# TYPE dmalloc_http_request_seconds histogram\n", "# TYPE dmalloc_http_requests_total counter\n", "# HELP dmalloc_http_requests_open " + exposition.Help["dmalloc_http_requests_open"] + "\n", "# TYPE node_says gauge\nnode_says 1\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing", want)
		}
	}
}
