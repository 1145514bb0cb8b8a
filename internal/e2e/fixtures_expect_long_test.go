//go:build long

package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

// expectLaterChanges reads what a fixture stored after its snapshot, and then gives the register its earlier value.
func expectLaterChanges(t *testing.T, l *live) {
	t.Helper()
	l.must("kv get new-stock later")
	expectRegister(t, l.dial(0), 2, "later")
	l.must("reg w 2 new register")
}

// incrementURL is the URL that increments the counter of one generation of a fixture.
func incrementURL(node, prefix string) string {
	return "http://" + node + "/v1/tables/" + prefix + "-stock/counter/increment"
}

type keyedResponse struct {
	header http.Header
	body   string
}

// keyedRequest sends a request with an idempotency key. The stored result does not expire in a fixture, because only a running cluster
// counts its age.
func keyedRequest(t *testing.T, method, url, body string, header http.Header) keyedResponse {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = header

	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body) // the caller checks it
	return keyedResponse{response.Header, string(text)}
}

// mappingsOf lists the shared memory mappings of a company.
func mappingsOf(t *testing.T, heap *client.Heap, company message.CompanyID) (mappings []message.Mapping) {
	t.Helper()
	reply, err := heap.RPC.Forward(t.Context(), company, message.New(message.MAPS))
	if err == nil {
		err = json.Unmarshal(reply.Data, &mappings)
	}
	if err != nil {
		t.Fatalf("the mappings of company %d: %v", company, err)
	}
	return mappings
}
