//go:build long

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"dmalloc/internal/core/documents/document"
)

// A keyed insertion over HTTP is done once and keeps its ETag, also after the document has forgotten the edit.
func TestKeyedInsertionAfterManyEdits(t *testing.T) {
	t.Parallel()
	node := start(t, "-n", "1").do("nodes").Nodes[0].HTTP
	send := func(method, path, body, key string) (etag, answer string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+node+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if key != "" {
			r.Header.Set("Idempotency-Key", key)
		}
		a, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Body.Close()
		b, err := io.ReadAll(a.Body)
		if err != nil || a.StatusCode != http.StatusOK {
			t.Fatalf("%s %s: %d %s %v", method, path, a.StatusCode, b, err)
		}
		return a.Header.Get("ETag"), string(b)
	}
	for _, pager := range []string{"cluster", "live"} {
		send("PUT", "/v1/namespaces/"+pager, fmt.Sprintf(`{"pager":%q}`, pager), "")
		path := "/v1/documents/" + pager + "/list"
		const insertion = `{"changes":[["+",0,{"text":"once"}]]}`
		first, _ := send("PATCH", path, insertion, "key")
		for range document.HistoryLen + 1 {
			send("PATCH", path, `{"changes":[["+",0,{"text":"other"}]]}`, "")
		}
		if again, answer := send("PATCH", path, insertion, "key"); again != first || !strings.Contains(answer, `"repeated":true`) {
			t.Errorf("%s: the ETag was %s, and the repetition gets %s with %s", pager, first, again, answer)
		}
		if _, d := send("GET", path, "", ""); strings.Count(d, "once") != 1 {
			t.Errorf("%s: the entry was inserted %d times", pager, strings.Count(d, "once"))
		}
	}
}
