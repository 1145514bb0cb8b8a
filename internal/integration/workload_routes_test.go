package integration_test

import (
	"maps"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/workload"
	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
)

// unsentRoutes are the changing routes that no workload sends, each with the reason.
func unsentRoutes() map[string]string {
	const (
		fault  = "it starts or ends a fault; only the caller may, because it must know all faults"
		layout = "it moves replicas or leaders, on which the caller's choice of victims and its majorities depend"
		pager  = "the workload's pager uses the Go client; internal/integration checks HTTP pagers under failovers"
	)
	return map[string]string{
		"PUT /v1/pagers/{ns}/calls/{handle}":    pager,
		"PUT /v1/pagers/{ns}/documents/{id}":    pager,
		"DELETE /v1/pagers/{ns}/documents/{id}": pager,
		"POST /v1/snapshots/{id}/restore":       "it would undo the acknowledged changes of all other clients; the caller restores, and announces that",
		"PUT /v1/snapshot-schedule":             "it is a single setting of the cluster, and changing it deletes scheduled snapshots that belong to the user",
		"POST /v1/companies/{id}/recover":       "it accepts the loss of acknowledged changes, which the caller must announce",
		"POST /v1/nodes/{id}/kill":              fault,
		"POST /v1/nodes/{id}/revive":            fault,
		"POST /v1/nodes/{id}/pause":             fault,
		"POST /v1/nodes/{id}/resume":            fault,
		"POST /v1/nodes/{id}/corrupt":           fault,
		"POST /v1/faults":                       fault,
		"DELETE /v1/faults":                     fault,
		"DELETE /v1/faults/{id}":                fault,
		"POST /v1/raft/step":                    fault,
		"POST /v1/monkey":                       fault,
		"DELETE /v1/monkey":                     fault,
		"POST /v1/nodes":                        layout,
		"DELETE /v1/nodes/{id}":                 layout,
		"PUT /v1/register-members":              layout,
		"POST /v1/companies/{id}/lead":          layout,
		"PUT /v1/master":                        layout,
		"DELETE /v1/master":                     layout,
	}
}

// routeTracker is an HTTP transport that knows which routes have had no valid request yet.
type routeTracker struct {
	next   http.RoundTripper
	routes http.ServeMux

	mu     sync.Mutex
	unused map[string]bool
}

func (r *routeTracker) RoundTrip(q *http.Request) (*http.Response, error) {
	a, err := r.next.RoundTrip(q)
	if _, route := r.routes.Handler(q); err == nil && a.StatusCode != http.StatusBadRequest {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.unused, route)
	}
	return a, err
}

func (r *routeTracker) left() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.unused))
}

func TestEveryChangingRouteIsSentOrExempt(t *testing.T) {
	slow.Thorough(t)
	tracker, exempt := &routeTracker{unused: map[string]bool{}}, unsentRoutes()
	for _, op := range web.Operations() {
		route := op.Method + " " + op.Path
		if op.Changes && exempt[route] == "" {
			tracker.routes.Handle(route, http.NotFoundHandler())
			tracker.unused[route] = true
		}
		delete(exempt, route)
	}
	for route := range exempt {
		t.Errorf("%s is exempt, but the server has no such route", route)
	}
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, testcluster.Config{Nodes: 1, HTTP: true})
		tracker.next = c.HTTPClient().Transport
		urls := []string{"http://" + c.Nodes[0].Status().HTTP}
		cfg := workload.Config{Dial: func() *client.Heap { return c.Dial(0).Heap }, HTTP: &http.Client{Transport: tracker},
			URLs: func() []string { return urls }, Rate: 20, Timeout: 2 * time.Second, Later: time.Second, Patience: 30 * time.Second}
		for ; len(tracker.left()) > 0 && cfg.Seed < 50; cfg.Seed++ { // some requests are left to chance
			load, err := workload.Start(t.Context(), cfg)
			t.Cleanup(load.Close)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			load.Finish(t.Context(), 0)
			if err := load.Remove(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for _, route := range tracker.left() {
			t.Errorf("%s needs a request in a workload, or a reason in unsentRoutes", route)
		}
	})
}
