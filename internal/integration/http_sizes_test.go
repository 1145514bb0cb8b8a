package integration_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"dmalloc/internal/server/web"
)

// WEB3: every route refuses a body that is declared too large, without reading it.
func TestEveryRouteLimitsItsBody(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		for _, op := range web.Operations() {
			if op.Method == http.MethodGet { // which takes no body at all
				continue
			}
			r := httptest.NewRequest(op.Method, "http://127.0.0.1:8000"+strings.NewReplacer("{", "", "}", "").Replace(op.Path), iotest.ErrReader(io.ErrNoProgress))
			r.ContentLength = op.MaxBody + 1
			w := httptest.NewRecorder()
			if s.server.ServeHTTP(w, r); w.Code != http.StatusRequestEntityTooLarge {
				t.Errorf("%s: %d %s", op.ID, w.Code, w.Body)
			}
		}
	})
}

// httpHoles calls f for each value inside a JSON value, with the text that comes before and after it.
func httpHoles(v any, before, after string, f func(before, after string)) {
	f(before, after)
	switch v := v.(type) {
	case []any:
		if len(v) > 0 {
			httpHoles(v[0], before+"[", "]"+after, f)
		}
	case map[string]any:
		for name, member := range v {
			delete(v, name)
			others, _ := json.Marshal(v)
			v[name] = member
			httpHoles(member, fmt.Sprintf("%s{%q:", before, name), strings.Replace(","+string(others[1:]), ",}", "}", 1)+after, f)
		}
	}
}
