package web

import (
	"fmt"
	"strings"
	"testing"

	"dmalloc/internal/core/documents/document"
)

func TestDocumentToolRefuses(t *testing.T) {
	s, _ := newServer(t, nil)
	var many []string
	for i := range document.MaxEntries {
		many = append(many, fmt.Sprintf(`{"_id":"%d","_sig":"1"}`, i))
	}
	for _, x := range []struct {
		method, path, body string
		status             int
		code, says         string
	}{
		{"POST", "/v1/document-tools/merge", `{}`, 404, "missing", "valid tools: hash, index"},
		{"POST", "/v1/document-tools/diff", `{"from":{"entries":[]}}`, 400, "invalid_argument", `"to" is missing`},
		{"POST", "/v1/document-tools/hash", `{"document":{"entries":[{"_id":"a"},{"_id":"a"}]}}`, 400, "invalid_argument", `document: two entries have the _id "a"`},
		{"POST", "/v1/document-tools/hash", `{"document":{"entries":[` + strings.Join(many[1:], ",") + `,{"x":1,"x":2}]}}`, 400, "invalid_argument", "duplicate field"},
		{"POST", "/v1/document-tools/hash", `{"document":[` + strings.Join(many, ",") + `,{}]}`, 400, "invalid_argument", "entry 4097"},
		{"POST", "/v1/document-tools/replay", `{"document":[` + strings.Join(many, ",") + `],"changes":[["+",0,{"_id":"x"}]]}`, 400, "invalid_argument", "4097 entries"},
		{"POST", "/v1/document-tools/replay?timeout=1ms", `{"document":[` + strings.Join(many, ",") + `],"changes":[` + strings.Repeat(`[">",0,"1"],[">",4096,"1"],`, 20000) + `["-","1"]]}`, 504, "timeout", "the tool replay did not finish"},
	} {
		w := ask(s, x.method, x.path, x.body)
		if w.Code != x.status || !strings.Contains(w.Body.String(), `"`+x.code+`"`) || !strings.Contains(strings.ReplaceAll(w.Body.String(), `\"`, `"`), x.says) {
			t.Errorf("%s %s: %d %.300s; want %d %s %s", x.method, x.path, w.Code, w.Body, x.status, x.code, x.says)
		}
	}
}
