package web

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
)

const documentPath = "/v1/documents/todo/a"

// validators puts a document, and returns its ETag and its hash in quotes.
func validators(t *testing.T, s *Server, body string) (etag, hash string) {
	t.Helper()
	w := ask(s, "PUT", documentPath, body)
	var answer struct{ Hash string }
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != http.StatusOK {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	return w.Header().Get("ETag"), `"` + answer.Hash + `"`
}

func expectStale(t *testing.T, s *Server, tags ...string) {
	t.Helper()
	for _, tag := range tags {
		if w := ask(s, "GET", documentPath, "", "If-None-Match: "+tag); w.Code != http.StatusOK {
			t.Errorf("GET with If-None-Match: %s: %d", tag, w.Code)
		}
		for method, body := range map[string]string{"GET": "", "PUT": "[]", "PATCH": `{"changes":[]}`, "DELETE": ""} {
			if w := ask(s, method, documentPath, body, "If-Match: "+tag); w.Code != http.StatusPreconditionFailed {
				t.Errorf("%s with If-Match: %s: %d", method, tag, w.Code)
			}
		}
	}
}

// Documents that share a hash never pass each other's conditions, whether those name the ETag or the hash.
func TestDifferentDocumentsFailConditions(t *testing.T) {
	for name, x := range map[string][2]string{
		"head and next":  {`{"_head":"b","entries":[]}`, `{"_next":"b","entries":[]}`},
		"next and head":  {`{"_next":"b","entries":[]}`, `{"_head":"b","entries":[]}`},
		"prev":           {`[]`, `{"_prev":"b","entries":[]}`},
		"bodies":         {`[{"_id":"x","_sig":"1","text":"milk"}]`, `[{"_id":"x","_sig":"1","text":"soy"}]`},
		"ids":            {`[{"_id":"x","_sig":"1"}]`, `[{"_id":"y","_sig":"1"}]`},
		"bounds of sigs": {`[{"_id":"x","_sig":"1"},{"_id":"y","_sig":"23"}]`, `[{"_id":"x","_sig":"12"},{"_id":"y","_sig":"3"}]`},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := newServer(t, nil)
			etag, hash := validators(t, s, x[0])
			ask(s, "DELETE", documentPath, "")
			if _, same := validators(t, s, x[1]); same != hash {
				t.Fatalf("the hashes %s and %s differ, so the case tests nothing", hash, same)
			}
			expectStale(t, s, etag, hash)
		})
	}
}

// A saved file that is edited and loaded twice does not bring back its hash. Until then, the hash works as a condition.
func TestEditedFileGetsANewHash(t *testing.T) {
	s, _ := newServer(t, nil)
	etag, hash := validators(t, s, `[{"text":"milk"}]`)
	saved := ask(s, "GET", documentPath, "").Body.String()
	if w := ask(s, "GET", documentPath, "", "If-None-Match: "+hash); w.Code != http.StatusNotModified {
		t.Errorf("GET with the current hash: %d", w.Code)
	}
	if w := ask(s, "PUT", documentPath, strings.Replace(saved, "milk", "oat", 1), "If-Match: "+hash); w.Code != http.StatusOK {
		t.Errorf("PUT with the current hash: %d %s", w.Code, w.Body)
	}
	if _, now := validators(t, s, strings.Replace(saved, "milk", "soy", 1)); now == hash {
		t.Error("soy has the hash of milk")
	}
	expectStale(t, s, etag, hash)
	if _, now := validators(t, s, saved); now != hash {
		t.Errorf("the unchanged file has the hash %s, and had %s", now, hash)
	}
}
