package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dmalloc/internal/server/web"
	"dmalloc/message"
)

// keyedAPI is the HTTP interface of a cluster of three nodes in this process.
type keyedAPI struct {
	*herd
	servers []*web.Server
}

func newKeyedAPI(t *testing.T, format int) *keyedAPI {
	a := &keyedAPI{herd: newHerd(t, 3, -1, func(s *message.Settings) { s.Version, s.Companies = format, 3 })}
	for id := range message.NodeID(3) {
		s := must[*web.Server](t)(web.New(web.Config{Heap: webHeap{a.nodes[id].heap}, Node: id, Debug: true}))
		t.Cleanup(func() { _ = s.Close(context.Background()) })
		a.servers = append(a.servers, s)
	}
	return a
}

// send makes one request, written as "METHOD PATH BODY".
func (a *keyedAPI) send(node int, request string, headers ...string) *httptest.ResponseRecorder {
	parts := append(strings.SplitN(request, " ", 3), "")
	if !strings.Contains(parts[1], "?") {
		parts[1] += "?timeout=30s"
	}
	r := httptest.NewRequest(parts[0], "http://localhost"+parts[1], strings.NewReader(parts[2]))
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	a.servers[node].ServeHTTP(w, r)
	return w
}

// do makes requests that must succeed, and returns the body of the last answer.
func (a *keyedAPI) do(t *testing.T, requests ...string) (body string) {
	t.Helper()
	for _, request := range requests {
		w := a.send(0, request)
		if body = w.Body.String(); w.Code >= http.StatusMultipleChoices {
			t.Fatalf("%.100s: %d %s", request, w.Code, body)
		}
	}
	return body
}

// outcomeOf returns what a repetition must reproduce. The text of a refusal may differ.
func outcomeOf(w *httptest.ResponseRecorder) string {
	if w.Code >= http.StatusBadRequest {
		var x struct{ Error struct{ Code string } }
		_ = json.Unmarshal(w.Body.Bytes(), &x)
		return fmt.Sprint(w.Code, " ", x.Error.Code)
	}
	return fmt.Sprint(w.Code, " ", strings.Replace(w.Body.String(), `,"repeated":true`, "", 1))
}

func jsonField(t *testing.T, body, name string) string {
	var x map[string]any
	if err := json.Unmarshal([]byte(body), &x); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(x[name])
}
