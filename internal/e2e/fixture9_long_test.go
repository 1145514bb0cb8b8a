//go:build long

package e2e

import (
	"net/http"
	"strings"
	"testing"

	"dmalloc/message"
)

// expectFormat9Cluster reads everything that the released cluster stored.
func expectFormat9Cluster(t *testing.T, l *live) {
	t.Helper()
	stored := loadReadback(t, stoppedFixture(9))
	node := l.must("nodes").Nodes[0].HTTP
	for prefix := range recordedJobs {
		retry := keyedRequest(t, "POST", incrementURL(node, prefix), `{"delta":40}`, basisHeader(prefix, stored.Bases[prefix]))
		if !strings.Contains(retry.body, `"value":42,`) {
			t.Errorf("the retry of the %s increment got %s, want its original result", prefix, retry.body)
		}
	}
	stored.expectAtEnd(t, l, 9)

	mappings := mappingsOf(t, l.dial(0), 1)
	if len(mappings) != len(recordedJobs) {
		t.Fatalf("company 1 has the mappings %s, want one for each generation", message.JSON(mappings))
	}
	for i, prefix := range []string{"old", "new"} {
		x := mappings[i]
		if x.Span != message.SparseSize || x.Job != recordedJobs[prefix] || x.Attributes().UID != recordedUser {
			t.Errorf("the %s mapping is %s, want the sparse heap of job %d and user %d", prefix, message.JSON(x), recordedJobs[prefix], recordedUser)
		}
	}
}

// basisHeader is the header of a request with an idempotency key and a basis.
func basisHeader(key, basis string) http.Header {
	return http.Header{"Idempotency-Key": {key}, "Idempotency-Age": {"0"}, "Idempotency-Basis": {basis}}
}
