package integration_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/testing/testcluster"
)

// A node that is cut off still shows the whole cluster. Its own view says that it is partial, and which numbers it lacks.
func TestViewsOfAPartitionedNode(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 5, testcluster.Companies(5))
		a.Isolate(0, true)
		time.Sleep(5 * time.Second)
		view := func(query string) (s client.Picture) {
			if err := json.Unmarshal([]byte(a.Do(t, "GET /v1/picture"+query)), &s); err != nil {
				t.Fatal(err)
			}
			return s
		}
		for _, c := range view("").Companies {
			if c.State == health.Unavailable || c.Unknown {
				t.Errorf("the whole cluster: company %s is %s: %s", c.ID, c.State, c.Why)
			}
		}
		own := view("?view=node")
		if !strings.HasPrefix(own.Partial, "only the view of node 0:") || !slices.ContainsFunc(own.Companies, func(c picture.Company) bool { return c.Unknown }) {
			t.Errorf("node 0's view: %+v", own)
		}
		for _, c := range own.Companies {
			if owned := slices.Contains(own.Nodes[0].Owns, c.ID); c.Unknown == owned {
				t.Errorf("node 0's view: company %s is owned %v, and unknown %v", c.ID, owned, c.Unknown)
			}
		}
		for request, partial := range map[string]bool{"/v1/status": false, "/v1/status?view=node": true, "/v1/graph.dot": false,
			"/v1/picture/watch?timeout=3s": false, "/v1/picture/watch?timeout=3s&view=node": true} {
			if got := a.Do(t, "GET "+request); strings.Contains(got, "only the view of") != partial {
				t.Errorf("%s: %s", request, got)
			}
		}
		if w := a.Send(0, "GET /v1/picture?view=moon"); w.Code != 400 {
			t.Errorf("an unknown view: %d %s", w.Code, w.Body)
		}
	})
}
