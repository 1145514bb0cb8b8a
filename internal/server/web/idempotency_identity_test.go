package web

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/message"
)

// A key that is reused for another request must not get the first request's response. The path often is the only difference,
// as between the removal of two names.
func TestKeyedRequestsDifferInEveryPart(t *testing.T) {
	s, h := newServer(t, nil)
	identify := func(key, method, path, argument string) (message.ClientID, string) {
		t.Helper()
		// This handler both binds the key and derives ids from it. Calling it directly lets the test vary the method and the path.
		rt := &s.routes[slices.IndexFunc(s.routes, func(rt Route) bool { return rt.Name == "postDocument" })]
		c := &Call{s: s, Route: rt, Vars: []string{"todo"}, credential: anonymous, W: newResponse(httptest.NewRecorder(), time.Second),
			R: httptest.NewRequest(method, path, strings.NewReader(`[{"n":`+argument+`}]`))}
		c.R.Header.Set("Idempotency-Key", key)
		if err := rt.Handler.serve(c); err != nil {
			t.Fatal(err)
		}
		return h.ids[len(h.ids)-1], c.W.Header().Get("Location")
	}
	firstClient, firstEntry := identify("k", "PUT", "/v1/names/a", "1")
	for change, request := range map[string][4]string{
		"nothing":      {"k", "PUT", "/v1/names/a", "1"},
		"the key":      {"l", "PUT", "/v1/names/a", "1"},
		"the method":   {"k", "DELETE", "/v1/names/a", "1"},
		"the path":     {"k", "PUT", "/v1/names/b", "1"},
		"the argument": {"k", "PUT", "/v1/names/a", "2"},
	} {
		client, entry := identify(request[0], request[1], request[2], request[3])
		if same := change == "nothing"; (client == firstClient) != same || (entry == firstEntry) != same {
			t.Errorf("after changing %s: same client ID %v, same entry ID %v; want %v", change, client == firstClient, entry == firstEntry, same)
		}
	}
}
