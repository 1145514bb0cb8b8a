package drill

import (
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"net/http"
	"path"
	"sync"
	"time"
)

const (
	// The workloads send some requests again with the same idempotency key, which is called a repeat. A repeat that is sent
	// within soon of the first answer counts as immediate.
	soon = time.Second
	// longestDelay is the longest time for which the workloads delay a repeat. The cluster remembers an idempotency key much
	// longer, so it does no harm if an outage postpones the repeat further.
	longestDelay = 5 * time.Minute
)

// traffic is an http.RoundTripper that counts the requests of the workloads.
type traffic struct {
	next   http.RoundTripper
	routes *http.ServeMux // serves nothing; it only matches a request to the pattern of its route

	mu      sync.Mutex // guards what follows
	figures HTTPFigures
	answers map[string]firstAnswer // by idempotency key and request hash, until the request is too old to be repeated
	pruned  time.Time              // when old entries were last removed from answers
}

// firstAnswer says where and when a request with an idempotency key was first answered.
type firstAnswer struct {
	host string
	at   time.Time
}

func newTraffic(next http.RoundTripper, routes []string) *traffic {
	t := &traffic{
		next:    next,
		routes:  http.NewServeMux(),
		figures: HTTPFigures{Routes: map[string]int{}},
		answers: map[string]firstAnswer{},
	}
	for _, route := range routes {
		t.routes.Handle(route, http.NotFoundHandler())
	}
	return t
}

func (t *traffic) RoundTrip(q *http.Request) (*http.Response, error) {
	sent := time.Now()
	a, err := t.next.RoundTrip(q)

	t.mu.Lock()
	defer t.mu.Unlock()
	t.figures.Requests++
	if err != nil || a.StatusCode == http.StatusServiceUnavailable || a.StatusCode == http.StatusGatewayTimeout {
		t.figures.Unanswered++
		return a, err
	}

	if _, route := t.routes.Handler(q); route != "" {
		t.figures.Routes[route]++
	}
	listsTable := q.Method == http.MethodGet && path.Dir(q.URL.Path) == "/v1/tables" && q.URL.Query().Has("values")
	if listsTable {
		t.figures.Listings++
	}
	if a.StatusCode == http.StatusInsufficientStorage {
		t.figures.OutOfMemory++
	}
	if key := q.Header.Get("Idempotency-Key"); key != "" {
		t.countKeyed(key+requestHash(q), q.URL.Host, sent)
	}
	return a, nil
}

// requestHash tells apart the requests that share an idempotency key.
func requestHash(q *http.Request) string {
	sum := fnv.New64()
	fmt.Fprint(sum, q.Method, q.URL.RequestURI(), q.Header["If-Match"], q.Header["If-None-Match"], q.Header["Content-Range"])
	if q.GetBody != nil {
		body, _ := q.GetBody() // it is in memory, so nothing can fail
		_, _ = io.Copy(sum, body)
	}
	return string(sum.Sum(nil))
}

// countKeyed counts an answer as a change if it is the first to its request, and otherwise as a repeat.
func (t *traffic) countKeyed(request, host string, sent time.Time) {
	// From time to time, forget the answers that are too old to be repeated.
	now := time.Now()
	if now.Sub(t.pruned) > longestDelay {
		maps.DeleteFunc(t.answers, func(_ string, a firstAnswer) bool { return now.Sub(a.at) > 2*longestDelay })
		t.pruned = now
	}

	first, repeated := t.answers[request]
	if !repeated {
		t.answers[request] = firstAnswer{host, now}
		t.figures.Changes++
		return
	}

	r := &t.figures.Repeats
	delay := sent.Sub(first.at)
	switch {
	case delay < 0: // it was sent before the first answer arrived
		r.Concurrent++
	case delay < soon:
		r.Soon++
	default:
		r.Later++
	}
	if host != first.host {
		r.OtherNode++
	}
	r.OldestMS = max(r.OldestMS, delay.Milliseconds())
}
