//go:build long

package integration_test

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/workload"
	"dmalloc/internal/testing/testcluster"
)

// brokenProxy stands in front of a correct cluster. It drops a header of the matching requests, or else answers them itself.
type brokenProxy struct {
	next            http.RoundTripper
	requests        *regexp.Regexp
	dropped, answer string
}

func (p brokenProxy) RoundTrip(q *http.Request) (*http.Response, error) {
	switch {
	case !p.requests.MatchString(q.Method + " " + q.URL.RequestURI()):
	case p.dropped != "":
		q.Header.Del(p.dropped)
		q.Header.Del("Idempotency-Age") // it is refused without a key
	default:
		return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(strings.NewReader(p.answer))}, nil
	}
	return p.next.RoundTrip(q)
}

func TestWorkloadsFindBrokenGuaranteesOfTheHTTPAPI(t *testing.T) {
	const full = `{"error":{"code":"out_of_memory","message":"the heap is full"}}`
	for _, tc := range []struct{ name, workload, requests, dropped, answer, check string }{
		{"an add is applied twice", "memory", "/add$", "Idempotency-Key", "", history.Repeated},
		{"a retry brings back a deadline", "expiry", `^PUT .*\?ttl=`, "Idempotency-Key", "", history.Repeated},
		{"a condition is ignored", "scenarios", "^PUT /v1/tables/", "If-Match", "", history.Unexpected},
		{"the removal of a name is lost", "scenarios", "^DELETE /v1/names/", "", "{}", history.Unexpected},
		{"a table outlives its removal", "scenarios", "^DELETE /v1/tables/[^/]*$", "", "{}", history.Unexpected},
		{"a job outlives its removal", "jobs", "^DELETE /v1/jobs/", "", "{}", history.Unexpected},
		{"a snapshot outlives its removal", "snapshots", "^DELETE /v1/snapshots/", "", "{}", history.Unexpected},
		{"a busy document loses its entries", "busy document", "^GET /v1/documents/.*/w-", "", "{}", history.Unexpected},
		{"no watcher is told of an edit", "documents", "^PATCH ", "", "{}", history.Lost},
		{"any token renews a lock", "locks", "^PUT /v1/locks/", "", "{}", history.NotLinear},
		{"a listing has half of a transaction", "rows", "values=true", "", `{"keys":[{"key":"r00-00","value":"1000"}]}`, history.NotLinear},
		{"a full heap refuses a deletion", "expiry", "^DELETE ", "", full, history.Defect},
	} {
		testcluster.Subtest(t, tc.name, func(t *testing.T) {
			c := testcluster.Start(t, testcluster.Config{Nodes: 1, HTTP: true})
			proxy := brokenProxy{c.HTTPClient().Transport, regexp.MustCompile(tc.requests), tc.dropped, tc.answer}
			urls := []string{"http://" + c.Nodes[0].Status().HTTP}
			load, err := workload.Start(t.Context(), workload.Config{Dial: func() *client.Heap { return c.Dial(0).Heap },
				HTTP: &http.Client{Transport: proxy}, URLs: func() []string { return urls }, Only: []string{tc.workload},
				Rate: 50, Timeout: 2 * time.Second, Later: time.Second, Patience: 30 * time.Second})
			t.Cleanup(load.Close)
			if err != nil {
				t.Fatal(err)
			}
			load.MayFill()
			time.Sleep(10 * time.Second)
			found := load.Finish(t.Context(), 0)[0].Check()
			if !slices.ContainsFunc(found, func(f history.Finding) bool { return f.Check == tc.check }) {
				t.Errorf("no finding of the kind %q among %v", tc.check, found)
			}
			if err := load.Remove(t.Context()); err != nil {
				t.Fatal(err)
			}
			const mostScenarios = 9 // at once, each with a namespace
			if d, err := c.Dial(0).Heap.Decided(t.Context()); err != nil || len(d.Tables)+len(d.Jobs)+len(d.Snapshots) > 0 || len(d.Former) > mostScenarios {
				t.Errorf("after Remove, the directory is %+v, error %v", d, err)
			}
		})
	}
}
