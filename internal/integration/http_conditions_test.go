package integration_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/slow"
)

// Every route with entity tags gives the results of RFC 9110, section 13. TAG stands for the current tag.
func TestHTTPPreconditionsOnEveryRoute(t *testing.T) {
	slow.Skip(t)
	httpTest(t, func(t *testing.T, s *httpServer) {
		const date = "Thu, 01 Jan 1970 00:00:00 GMT"
		bodies := map[string]string{"PUT": `[{"n":1}]`, "PATCH": `{"changes":[["+",0,{"n":2}]]}`}
		tagged := slices.DeleteFunc(web.Operations(), func(op web.Operation) bool {
			if !strings.HasPrefix(op.Path, "/v1/") && op.Method == "GET" { // the files of the web page
				return s.ask("GET", op.Path, "").Header().Get("ETag") == ""
			}
			return !slices.Contains(httpDescription().Paths[op.Path][strings.ToLower(op.Method)].Parameters, struct{ Name string }{"If-Match"})
		})
		if len(tagged) < 14 {
			t.Fatalf("only these routes have entity tags: %v", tagged)
		}
		for _, row := range []struct {
			headers      string // separated by |
			read, change int    // 0: success
		}{
			{"If-Match: TAG", 0, 0},
			{"If-Match: W/TAG", 0, 0},
			{"If-Match: *", 0, 0},
			{`If-Match: "a,b" ,, TAG`, 0, 0},
			{`If-Match: "9998"|If-Match: TAG`, 0, 0},
			{`If-Match: |If-Match: TAG`, 0, 0},
			{`If-Match: "9998", "9999"`, 412, 412},
			{`If-Match: "0"`, 412, 412},
			{`If-Match: "01"`, 412, 412},
			{`If-Match: "18446744073709551613"`, 412, 412},
			{`If-Match: "18446744073709551615"`, 412, 412},
			{"If-Match: ", 412, 412},
			{"If-Match: ,", 412, 412},
			{`If-Match: ""`, 412, 412},
			{`If-Match: "*"`, 412, 412},
			{`If-Match: "9998", *`, 412, 412},
			{`If-Match: TAG"`, 412, 412},
			{"If-Match: undefined", 412, 412},
			{"If-None-Match: TAG", 304, 412},
			{"If-None-Match: W/TAG", 304, 412},
			{"If-None-Match: *", 304, 412},
			{`If-None-Match: "9998"|If-None-Match: "9999", W/TAG`, 304, 412},
			{`If-None-Match: "9998", "9999"`, 0, 0},
			{"If-None-Match: ", 0, 400},
			{"If-None-Match: undefined", 0, 400},
			{`If-Match: TAG|If-None-Match: "9998"`, 0, 0},
			{"If-Match: *|If-None-Match: TAG", 304, 412},
			{`If-Match: "9998"|If-None-Match: TAG`, 412, 412},
			{"If-Match: TAG|If-Unmodified-Since: " + date, 0, 0},
			{`If-None-Match: "9998"|If-Modified-Since: ` + date, 0, 0},
			{"If-Unmodified-Since: " + date, 0, 412},
		} {
			for _, op := range tagged {
				path := strings.NewReplacer("{ns}", "todo", "{id}", "d", "{name}", "t", "{key}", "k").Replace(op.Path)
				resource, ofTTL := strings.CutSuffix(path, "/ttl")
				methods, body, want, success := []string{op.Method}, bodies[op.Method], row.change, http.StatusOK
				if ofTTL {
					s.ask("PUT", resource+"?ttl=1h", "[]")
					body, success = map[string]string{"PUT": `{"ttl":"24h"}`}[op.Method], http.StatusNoContent
				} else if path != op.Path {
					s.ask("PUT", path, "[]")
				}
				state := func() (tag string, ttlDigits int) { // a change of the TTL keeps the tag
					h := s.ask("GET", resource, "").Header()
					return h.Get("ETag"), len(h.Get("Ms-Left"))
				}
				tag, digits := state()
				switch op.Method {
				case "GET":
					methods, want = []string{"GET", "HEAD"}, row.read
				case "DELETE":
					success = http.StatusNoContent
				}
				for _, method := range methods {
					w := s.ask(method, path, body, strings.Split(strings.ReplaceAll(row.headers, "TAG", tag), "|")...)
					if w.Code != cmp.Or(want, success) || want == http.StatusNotModified && w.Header().Get("ETag") != tag {
						t.Errorf("%s %s with %s: %d %.200s; want %d", method, path, row.headers, w.Code, w.Body, want)
					}
				}
				tagAfter, digitsAfter := state()
				if changed := tagAfter != tag || ofTTL && digitsAfter != digits; changed != (op.Method != "GET" && want == 0) {
					t.Errorf("%s %s with %s: changed is %v", op.Method, path, row.headers, changed)
				}
			}
		}
	})
}

// httpStep is a conditional request. In its header, V1 stands for the version after the first successful change, and so on.
type httpStep struct {
	method, body, header string
	status               int
}

func (s *httpServer) steps(path string, steps []httpStep) {
	s.T.Helper()
	var versions []string
	for _, x := range steps {
		header := x.header
		for i, v := range versions {
			header = strings.ReplaceAll(header, fmt.Sprint("V", i+1), v)
		}
		w := s.ask(x.method, path, x.body, cmp.Or(header, "Accept: */*"))
		tag, rev := strings.Trim(w.Header().Get("ETag"), `"`), w.Header().Get("Rev")
		if w.Code != x.status || w.Code == http.StatusOK && (tag == "" || rev == "" && strings.Contains(path, "documents")) {
			s.T.Errorf("%s with %s: %d %v %s", x.method, header, w.Code, w.Header(), w.Body)
		}
		if w.Code == http.StatusPreconditionFailed {
			if code, _ := httpRefusal(s.T, w); code != "conflict" {
				s.T.Errorf("%s with %s: %s", x.method, header, w.Body)
			}
		}
		if w.Code == http.StatusOK && x.method != "GET" {
			versions = append(versions, cmp.Or(rev, tag))
		}
	}
}

// A value's ETag is its version.
func TestHTTPValueConditions(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		s.steps("/v1/tables/t/a", []httpStep{
			{"PUT", "1", "If-Match: *", 412},
			{"PUT", "1", "If-None-Match: *", 200},
			{"PUT", "1", "If-None-Match: *", 412},
			{"GET", "", `If-None-Match: "7777", "V1"`, 304},
			{"GET", "", `If-None-Match: "7777"`, 200},
			{"GET", "", `If-Match: "V1"`, 200},
			{"GET", "", `If-Match: "7777"`, 412},
			{"PUT", "2", `If-Match: "V1"`, 200},
			{"PUT", "3", `If-Match: "V1"`, 412},
			{"PUT", "3", `If-Match: *`, 200},
			{"PUT", "3", `If-Match: "V1", "V2"`, 412},
			{"PUT", "3", `If-Match: W/"V2"`, 412},
			{"PUT", "3", `If-None-Match: "V3"`, 412},
			{"PUT", "3", `If-Unmodified-Since: Thu, 01 Jan 1970 00:00:00 GMT`, 412},
			{"DELETE", "", `If-Match: "V1"`, 412},
			{"DELETE", "", `If-Match: "V3"`, 204},
			{"PUT", "4", "", 200},
			{"PUT", "5", "If-Match: V4", 200}, // without quotes
			{"PUT", "5", "If-Match: V4", 412},
			{"PUT", "6", `If-Match: "0:V5"`, 200}, // with a generation
			{"PUT", "6", `If-Match: "0:V5"`, 412},
		})
	})
}

// A document's ETag consists of its hash and its version.
func TestHTTPDocumentConditions(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		const old, add = `{"entries":[{"_id":"a","_sig":"nohteunth"}]}`, `{"changes":[["+",0,{"_id":"b","_sig":"x"}]]}`
		s.steps("/v1/documents/todo/hello", []httpStep{
			{"GET", "", "If-Match: *", 404},
			{"PUT", old, "If-Match: *", 412},
			{"PATCH", add, `If-Match: "1"`, 412},
			{"PUT", old, "If-None-Match: *", 200},
			{"PUT", old, "If-None-Match: *", 412},
			{"GET", "", `If-None-Match: "7", "3629729099-V1"`, 304},
			{"GET", "", `If-None-Match: W/"3629729099-V1"`, 304},
			{"GET", "", `If-None-Match: "7"`, 200},
			{"GET", "", `If-Match: "3629729099-V1"`, 200},
			{"GET", "", `If-Match: "7"`, 412},
			{"PATCH", add, `If-Match: "7"`, 412},
			{"PATCH", add, `If-Match: "3629729099-V1"`, 200},
			{"PATCH", add, `If-Match: "3629729099-V1"`, 412},
			{"PUT", old, `If-Match: "3629729099-V1"`, 412},
			{"PUT", old, `If-Match: W/"3629729099-V1"`, 412},
			{"PUT", old, `If-Match: *`, 200},
			{"PUT", old, `If-None-Match: "3629729099-V3"`, 412},
			{"PUT", old, `If-Unmodified-Since: Thu, 01 Jan 1970 00:00:00 GMT`, 412},
			{"DELETE", "", `If-Match: "7"`, 412},
			{"DELETE", "", `If-Match: "3629729099-V1"`, 412},
			{"DELETE", "", `If-Match: "3629729099-V3"`, 204},
			{"DELETE", "", `If-Match: "3629729099-V3"`, 412},
			{"DELETE", "", "", 404},
		})
	})
}

// With an Idempotency-Key, the parts that a node draws are the same in a repetition, and a PATCH is done once.
func TestHTTPDocumentKeys(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		one := s.ask("PUT", "/v1/documents/todo/a", `[{"text":"milk"}]`, "Idempotency-Key: 1").Header().Get("ETag")
		if again := s.ask("PUT", "/v1/documents/todo/a", `[{"text":"milk"}]`, "Idempotency-Key: 1").Header().Get("ETag"); again != one {
			t.Errorf("%s, then %s", one, again)
		}
		var answers []string
		for _, key := range []string{"2", "2", "3"} {
			w := s.ask("PATCH", "/v1/documents/todo/a", `{"changes":[["+",0,{"text":"tea"}]]}`, "Idempotency-Key: "+key)
			answers = append(answers, w.Header().Get("ETag"))
		}
		if answers[0] == one || answers[1] != answers[0] || answers[2] == answers[0] {
			t.Errorf("after %s, the edits gave %q", one, answers)
		}
		if w := s.ask("GET", "/v1/documents/todo/a", ""); strings.Count(w.Body.String(), `"tea"`) != 2 {
			t.Error(w.Body)
		}
	})
}

const httpDocumentPath = "/v1/documents/todo/a"

// httpValidators puts a document, and returns its ETag and its hash in quotes.
func httpValidators(t *testing.T, s *httpServer, body string) (etag, hash string) {
	t.Helper()
	w := s.ask("PUT", httpDocumentPath, body)
	var answer struct{ Hash string }
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != http.StatusOK {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	return w.Header().Get("ETag"), `"` + answer.Hash + `"`
}

func httpExpectStale(t *testing.T, s *httpServer, tags ...string) {
	t.Helper()
	for _, tag := range tags {
		if w := s.ask("GET", httpDocumentPath, "", "If-None-Match: "+tag); w.Code != http.StatusOK {
			t.Errorf("GET with If-None-Match: %s: %d", tag, w.Code)
		}
		for method, body := range map[string]string{"GET": "", "PUT": "[]", "PATCH": `{"changes":[]}`, "DELETE": ""} {
			if w := s.ask(method, httpDocumentPath, body, "If-Match: "+tag); w.Code != http.StatusPreconditionFailed {
				t.Errorf("%s with If-Match: %s: %d", method, tag, w.Code)
			}
		}
	}
}

// Documents that share a hash never pass each other's conditions, whether those name the ETag or the hash.
func TestHTTPDifferentDocumentsFailConditions(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		for name, x := range map[string][2]string{
			"head and next":  {`{"_head":"b","entries":[]}`, `{"_next":"b","entries":[]}`},
			"next and head":  {`{"_next":"b","entries":[]}`, `{"_head":"b","entries":[]}`},
			"prev":           {`[]`, `{"_prev":"b","entries":[]}`},
			"bodies":         {`[{"_id":"x","_sig":"1","text":"milk"}]`, `[{"_id":"x","_sig":"1","text":"soy"}]`},
			"ids":            {`[{"_id":"x","_sig":"1"}]`, `[{"_id":"y","_sig":"1"}]`},
			"bounds of sigs": {`[{"_id":"x","_sig":"1"},{"_id":"y","_sig":"23"}]`, `[{"_id":"x","_sig":"12"},{"_id":"y","_sig":"3"}]`},
		} {
			s.ask("DELETE", httpDocumentPath, "")
			etag, hash := httpValidators(t, s, x[0])
			s.ask("DELETE", httpDocumentPath, "")
			if _, same := httpValidators(t, s, x[1]); same != hash {
				t.Fatalf("%s: the hashes %s and %s differ, so the case tests nothing", name, hash, same)
			}
			httpExpectStale(t, s, etag, hash)
		}
	})
}

// A saved file that is edited and loaded twice does not bring back its hash. Until then, the hash works as a condition.
func TestHTTPEditedFileGetsANewHash(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		etag, hash := httpValidators(t, s, `[{"text":"milk"}]`)
		saved := s.ask("GET", httpDocumentPath, "").Body.String()
		if w := s.ask("GET", httpDocumentPath, "", "If-None-Match: "+hash); w.Code != http.StatusNotModified {
			t.Errorf("GET with the current hash: %d", w.Code)
		}
		if w := s.ask("PUT", httpDocumentPath, strings.Replace(saved, "milk", "oat", 1), "If-Match: "+hash); w.Code != http.StatusOK {
			t.Errorf("PUT with the current hash: %d %s", w.Code, w.Body)
		}
		if _, now := httpValidators(t, s, strings.Replace(saved, "milk", "soy", 1)); now == hash {
			t.Error("soy has the hash of milk")
		}
		httpExpectStale(t, s, etag, hash)
		if _, now := httpValidators(t, s, saved); now != hash {
			t.Errorf("the unchanged file has the hash %s, and had %s", now, hash)
		}
	})
}

func TestHTTPImportDetectsJoinedLines(t *testing.T) {
	httpTest(t, func(t *testing.T, s *httpServer) {
		const form, row = "application/x-www-form-urlencoded", `{"key":"a","value":1}`
		for i, c := range []struct {
			kind, body string
			status     int
		}{
			{form, "key,valuea,1b,2", 400},
			{form, row + row, 400},
			{form, "key,value\na,1", 200},
			{form, "key,value\ra,1", 200},
			{form, "\ufeff" + row, 200},
			{"text/csv", "key,value", 200},
		} {
			w := s.ask("POST", fmt.Sprintf("/v1/import/new%d?create=true", i), c.body, "Content-Type: "+c.kind)
			if w.Code != c.status || strings.Contains(w.Body.String(), "--data-binary") != (c.status == 400) {
				t.Errorf("%q as %s: %d %s", c.body, c.kind, w.Code, w.Body)
			}
		}
		if w := s.ask("POST", "/v1/import/packed?create=true", "\x1f\x8b\x08abc", "Content-Type: "+form); !strings.Contains(w.Body.String(), "gzip; decompress it first\"") {
			t.Errorf("gzip: %d %s", w.Code, w.Body)
		}
	})
}
