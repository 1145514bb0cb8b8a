package integration_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// A client with unordered maps encodes each attempt anew. Applied again, each of these requests would get another response,
// or bring back what was dropped in between.
func TestRespelledRetryIsAppliedOnce(t *testing.T) {
	slow.Thorough(t)
	requests := []struct{ layout, a, b, between string }{
		{`POST /v1/transactions {"do":[{"add":{%s}}]}`, `"address":"x"`, `"delta":100`, ""},
		{`POST /v1/batch/put {"table":"t","puts":[{%s}]}`, `"key":"a"`, `"value":1`, ""},
		{`PUT /v1/tables/t/b {%s}`, `"m":1`, `"n":[2]`, ""},
		{`PUT /v1/tables/u {"keys":"text","type":{%s}}`, `"m":"int"`, `"n":"int"`, "DELETE /v1/tables/u"},
		{`PUT /v1/namespaces/n {"pager":"custom","options":{%s}}`, `"m":1`, `"n":2`, "DELETE /v1/namespaces/n"},
		{`POST /v1/documents/todo [{%s}]`, `"m":1`, `"n":2`, ""},
		{`PUT /v1/documents/todo/a [{%s}]`, `"m":1`, `"n":2`, ""},
		{`PATCH /v1/documents/todo/a {"changes":[["+",0,{%s}]]}`, `"m":1`, `"n":2`, ""},
	}
	for _, format := range []int{message.PreviousFormat, message.LatestFormat} {
		testcluster.Subtest(t, fmt.Sprint("created in format ", format), func(t *testing.T) {
			c := testcluster.NewAPI(t, 3, testcluster.Format(format))
			send := func(node int, request string, headers ...string) string {
				t.Helper()
				w := c.Send(node, request, headers...)
				if w.Code >= http.StatusMultipleChoices {
					t.Fatalf("%s: %s %s", request, fixture.Outcome(w), w.Body)
				}
				return w.Body.String()
			}
			send(0, `POST /v1/malloc {"size":8,"name":"x"}`)
			send(0, `PUT /v1/tables/t {"keys":"text","type":"any"}`)
			send(0, `PUT /v1/tables/blobs {"keys":"content","type":"bytes"}`)
			send(0, `PUT /v1/namespaces/todo {}`)

			const key = "Idempotency-Key: k"
			for _, r := range requests {
				first := send(0, fmt.Sprintf(r.layout, r.a+","+r.b), key)
				if r.between != "" {
					send(0, r.between)
				}
				retry := send(1, fmt.Sprintf(r.layout, r.b+" , "+r.a), key)
				if strings.Replace(retry, `,"repeated":true`, "", 1) != first {
					t.Errorf("%s: the retry got %s, want %s", r.layout, retry, first)
				}
			}
			ctx, h := t.Context(), c.Heap()
			if d := ok(h.Decided(ctx))(t); d.Table("u") != nil || d.Table("n") != nil {
				t.Error("a retry has created its table or namespace again")
			}
			if sum := ok(h.FetchAdd(ctx, ok(h.Named(ctx, "x"))(t), 0))(t); sum != 100 {
				t.Errorf("the transaction and its retry have added %d, want 100", sum)
			}

			// Values of the type bytes differ even if they are the same JSON.
			for _, value := range []string{`{"m":1,"n":2}`, `{"n":2,"m":1}`} {
				stored := fixture.JSONField(t, send(0, "POST /v1/tables/blobs "+value, key), "key")
				if got := send(1, "GET /v1/tables/blobs/"+stored); got != value {
					t.Errorf("the bytes %s read back as %s", value, got)
				}
			}
		})
	}
}
