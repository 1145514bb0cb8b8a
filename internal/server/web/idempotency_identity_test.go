package web

import (
	"net/http/httptest"
	"testing"

	"dmalloc/message"
)

// A key that is reused for another request must not get the first request's answer. The path often is the only difference,
// as between the removal of two names.
func TestKeyedRequestsDifferInEveryPart(t *testing.T) {
	s, h := newServer(t, nil)
	identify := func(key, method, path, argument string) (message.ClientID, string) {
		t.Helper()
		c := &call{s: s, r: httptest.NewRequest(method, path, nil), route: &route{keyed: true}, credential: anonymous}
		c.r.Header.Set("Idempotency-Key", key)
		if _, err := c.keyedHeap(argument); err != nil {
			t.Fatal(err)
		}
		draw, err := c.idGenerator([]byte(argument))
		if err != nil {
			t.Fatal(err)
		}
		return h.ids[len(h.ids)-1], draw()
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
