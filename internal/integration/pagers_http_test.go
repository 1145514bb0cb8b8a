package integration_test

import (
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
)

// The pager polls node 1 and answers at node 2, while its clients use node 0.
func TestPagerOverHTTP(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3)
		held := a.Do(t, `PUT /v1/namespaces/news {"pager":"custom","options":{"feed":"a"}}`, `POST /v1/locks/pager:news {"ttl":"1h"}`)
		query := "?timeout=30s&token=" + fixture.JSONField(t, held, "token") + " "
		expect := func(w *httptest.ResponseRecorder, status int, text string) {
			t.Helper()
			if w.Code != status || !strings.Contains(w.Body.String(), text) {
				t.Fatalf("got %d %s; want %d with %s", w.Code, w.Body, status, text)
			}
		}
		// exchange makes a request, and answers its call. A change of leader repeats the call.
		exchange := func(request, call, answer string) *httptest.ResponseRecorder {
			t.Helper()
			response := make(chan *httptest.ResponseRecorder, 1)
			go func() { response <- a.Send(0, request) }()
			for len(response) == 0 {
				w := a.Send(1, "POST /v1/pagers/news/calls"+query+`{"wait":"50ms"}`)
				expect(w, 200, `"options":{"feed":"a"}`)
				var batch struct{ Calls []struct{ Handle string } }
				if err := json.Unmarshal(w.Body.Bytes(), &batch); err != nil {
					t.Fatal(err)
				}
				for _, c := range batch.Calls {
					expect(w, 200, call)
					for range 2 { // as after a lost reply
						if w := a.Send(2, "PUT /v1/pagers/news/calls/"+c.Handle+query+answer); w.Code != 204 {
							expect(w, 409, "too_old")
						}
					}
				}
			}
			return <-response
		}
		const edit = `PATCH /v1/documents/news/a {"changes":[["+",0,{"_id":"n","_sig":"1"}]]}`
		expect(exchange("GET /v1/documents/news/b", `"kind":"read"`, `{"remove":true}`), 404, "missing")
		expect(exchange("GET /v1/documents/news/a", `"document":"a"`, `{"document":{"_next":"b","entries":[{"n":9007199254740993}]}}`), 200, `"n":9007199254740993`)
		expect(exchange(edit, `"changes":[["+",0,{"_id":"n","_sig":"1"}]]`, `{"reject":"100% wrong"}`), 422, `"code":"rejected","message":"100% wrong`)
		expect(exchange(edit, `"cached":{`, `{"error":"disk full"}`), 503, "disk full")
		expect(exchange(edit, `"proposed":{`, `{}`), 200, `"rev"`)
		expect(a.Send(0, "GET /v1/documents/news/a"), 200, `"_id":"n"`)
		expect(exchange(`POST /v1/import/news {"_id":"a","entries":[]}`, `"kind":"put"`, `{"reject":"no imports"}`), 422, "no imports")
		expect(a.Send(1, "PUT /v1/pagers/news/calls/x"+query+"null"), 400, "{}")

		for request, want := range map[string]string{
			"POST /v1/pagers/news/calls":                                        "400 invalid_argument",
			"POST /v1/pagers/news/calls?timeout=30s&token=0":                    "409 fenced",
			"POST /v1/pagers/other/calls" + query:                               "404 missing",
			"POST /v1/pagers/news/calls" + query + `{"watched":["a/b"]}`:        "400 invalid_argument",
			"POST /v1/pagers/news/calls" + query + `{"watched":[1]}`:            "400 invalid_argument",
			"PUT /v1/pagers/news/calls/x" + query + `{}`:                        "409 too_old",
			"PUT /v1/pagers/news/calls/x" + query + `{"reject":"a","error":""}`: "400 invalid_argument",
			"PUT /v1/pagers/news/calls/x" + query + `{"document":null}`:         "400 invalid_argument",
			"PUT /v1/pagers/news/documents/a" + query + `{"_id":"b"}`:           "400 invalid_argument",
			"DELETE /v1/pagers/news/documents/a?timeout=30s&token=1":            "409 fenced",
		} {
			if w := a.Send(1, request); fixture.Outcome(w) != want {
				t.Errorf("%s: %d %s; want %s", request, w.Code, w.Body, want)
			}
		}
	})
}
