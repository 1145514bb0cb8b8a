package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// fakeDocuments has documents by their names, in namespaces that are all there.
type fakeDocuments struct {
	spaces []message.Table
	stored map[string]fakeDocument
	rev    uint64
	fakeWatches
}

type fakeDocument struct {
	bytes []byte
	rev   uint64
}

func (f *fakeDocuments) MakeNamespace(_ context.Context, name string, p message.Pager) (message.Table, error) {
	p.Kind = cmp.Or(p.Kind, "cluster")
	f.spaces = []message.Table{{Name: name, Pager: &p}}
	return f.spaces[0], nil
}

func (f *fakeDocuments) DropNamespace(context.Context, string) error {
	f.spaces = nil
	return nil
}

func (f *fakeDocuments) Namespaces(context.Context) ([]message.Table, error) { return f.spaces, nil }

func (f *fakeDocuments) Document(_ context.Context, name string) (*client.Document, uint64, error) {
	x, there := f.stored[name]
	if !there {
		return nil, 0, message.Errorf(message.Missing, "document %s does not exist", name)
	}
	s, err := document.ParseStored(x.bytes)
	if err != nil {
		return nil, 0, err
	}
	return &s.Document, x.rev, nil
}

func (f *fakeDocuments) judge(name string, when uint64) error {
	if is := f.stored[name].rev; !fakeMeets(is, when) {
		return message.Errorf(message.Conflict, "it is at version %d", is)
	}
	return nil
}

func (f *fakeDocuments) keep(name string, b []byte) uint64 {
	if f.stored == nil {
		f.stored = map[string]fakeDocument{}
	}
	f.rev++
	f.stored[name] = fakeDocument{b, f.rev}
	return f.rev
}

func (f *fakeDocuments) PutDocument(_ context.Context, name string, d *client.Document, when uint64) (client.Edited, error) {
	if err := f.judge(name, when); err != nil {
		return client.Edited{}, err
	}
	d = d.Copy()
	_, d.ID, _ = strings.Cut(name, "/")
	b, err := document.Put(f.stored[name].bytes, d)
	if err != nil {
		return client.Edited{}, err
	}
	return client.Edited{Rev: f.keep(name, b), Hash: document.Hash(d)}, nil
}

func (f *fakeDocuments) EditDocument(_ context.Context, name string, e *client.DocumentEdit, when uint64) (client.Edited, error) {
	if err := f.judge(name, when); err != nil {
		return client.Edited{}, err
	}
	x := *e
	x.ID = cmp.Or(x.ID, client.NewDocumentID())
	_, x.Of, _ = strings.Cut(name, "/")
	x.Changes = document.SignChanges(x.Changes, nil, client.NewDocumentID)
	next, report, err := document.Merge(f.stored[name].bytes, f.stored[name].rev, document.AppendEdit(nil, &x))
	if err != nil {
		return client.Edited{}, err
	}
	r, err := document.ParseReport(report, &x)
	if err != nil {
		return client.Edited{}, err
	}
	rev := f.stored[name].rev
	if next != nil {
		rev = f.keep(name, next)
	}
	return client.Edited{Rev: rev, Hash: r.Hash, Met: r.Met, Dropped: r.Dropped, Repeated: r.Repeated}, nil
}

func (f *fakeDocuments) DropDocument(ctx context.Context, name string, when uint64) error {
	if _, _, err := f.Document(ctx, name); err != nil {
		return err
	}
	err := f.judge(name, when)
	if err == nil {
		delete(f.stored, name)
	}
	return err
}

func (f *fakeDocuments) Documents(_ context.Context, ns, from string, most int) (rows []client.DocumentRow, next string, err error) {
	for name, x := range f.stored {
		if in, id, _ := strings.Cut(name, "/"); in == ns && id >= from {
			rows = append(rows, client.DocumentRow{ID: id, Rev: x.rev, Size: uint64(len(x.bytes))})
		}
	}
	slices.SortFunc(rows, func(a, b client.DocumentRow) int { return strings.Compare(a.ID, b.ID) })
	if len(rows) > most {
		rows, next = rows[:most], rows[most].ID
	}
	return rows, next, nil
}

var goodDocumentRequests = []goodRequest{
	{"makeNamespace", "PUT", "/v1/namespaces/todo", `{}`, 200, `{"name":"todo","pager":"cluster"}`},
	{"makeNamespace", "PUT", "/v1/namespaces/todo", `{"pager":"cluster","options":{"a":1}}`, 200, `{"name":"todo","pager":"cluster","options":{"a":1}}`},
	{"listNamespaces", "GET", "/v1/namespaces", "", 200, `{"namespaces":[{"name":"todo",…}]}`},
	{"putDocument", "PUT", "/v1/documents/todo/hello", `{"entries":[{"_id":"a","_sig":"nohteunth","text":"milk"}]}`, 200, `{"rev":"1","hash":"3629729099"}`}, // V5
	{"getDocument", "GET", "/v1/documents/todo/hello", "", 200, `{"_id":"hello","_head":null,"_next":null,"_hash":"3629729099","entries":[{"_id":"a","_sig":"nohteunth","text":"milk"}],"__index":{"a":0}}`},
	{"patchDocument", "PATCH", "/v1/documents/todo/hello", `{"rev":"1","changes":[["M",{"_id":"a","_sig":"b","text":"tea"},"seen"],["-","b"]],"changes_id":"g1"}`, 200,
		`{"rev":"2","hash":"…","met":[{"change":["M",{"_id":"a","_sig":"b","text":"tea"},"seen"],"entry":{"_id":"a","_sig":"nohteunth","text":"milk"}}],"dropped":[["-","b"]]}`},
	{"patchDocument", "PATCH", "/v1/documents/todo/hello", `{"rev":"1","changes":[["M",{"_id":"a","_sig":"b","text":"tea"},"seen"],["-","b"]],"changes_id":"g1"}`, 200, `{"rev":"2",…"repeated":true}`},
	{"patchDocument", "PATCH", "/v1/documents/todo/hello2", `{"changes":[["NEXT_M","hello"]]}`, 200, `{"rev":"3",…}`},
	{"postDocument", "POST", "/v1/documents/todo", `[{"text":"milk"}]`, 201, `{"id":"…","rev":"4",…}`},
	{"listDocuments", "GET", "/v1/documents/todo?from=hello&limit=1", "", 200, `{"documents":[{"id":"hello","rev":"2","size":…}],"next":"hello2"}`},
	{"dropDocument", "DELETE", "/v1/documents/todo/hello", "", 204, ""},
	{"dropNamespace", "DELETE", "/v1/namespaces/todo", "", 204, ""},
}

// The conditions of HTTP are about a document's ETag, which consists of its hash and its version.
func TestDocumentConditions(t *testing.T) {
	s, _ := newServer(t, nil)
	const path = "/v1/documents/todo/hello"
	old := `{"entries":[{"_id":"a","_sig":"nohteunth"}]}`
	add := `{"changes":[["+",0,{"_id":"b","_sig":"x"}]]}`
	for _, x := range []struct {
		method, body, header string
		status               int
	}{
		{"GET", "", "If-Match: *", 404},
		{"PUT", old, "If-Match: *", 412},
		{"PATCH", add, `If-Match: "1"`, 412},
		{"PUT", old, "If-None-Match: *", 200},
		{"PUT", old, "If-None-Match: *", 412},
		{"GET", "", `If-None-Match: "7", "3629729099-1"`, 304},
		{"GET", "", `If-None-Match: W/"3629729099-1"`, 304},
		{"GET", "", `If-None-Match: "7"`, 200},
		{"GET", "", `If-Match: "3629729099-1"`, 200},
		{"GET", "", `If-Match: "7"`, 412},
		{"PATCH", add, `If-Match: "7"`, 412},
		{"PATCH", add, `If-Match: "3629729099-1"`, 200},
		{"PATCH", add, `If-Match: "3629729099-1"`, 412},
		{"PUT", old, `If-Match: "3629729099-1"`, 412},
		{"PUT", old, `If-Match: W/"3629729099-1"`, 412},
		{"PUT", old, `If-Match: *`, 200},
		{"PUT", old, `If-None-Match: "3629729099-3"`, 412},
		{"PUT", old, `If-Unmodified-Since: Thu, 01 Jan 1970 00:00:00 GMT`, 412},
		{"DELETE", "", `If-Match: "7"`, 412},
		{"DELETE", "", `If-Match: "3629729099-1"`, 412},
		{"DELETE", "", `If-Match: "3629729099-3"`, 204},
		{"DELETE", "", `If-Match: "3629729099-3"`, 412},
		{"DELETE", "", "", 404},
	} {
		w := ask(s, x.method, path, x.body, cmp.Or(x.header, "Accept: */*"))
		if w.Code != x.status {
			t.Errorf("%s with %s: %d %s", x.method, x.header, w.Code, w.Body)
		}
		if w.Code == http.StatusOK && (w.Header().Get("ETag") == "" || w.Header().Get("Rev") == "") {
			t.Errorf("%s with %s: %v", x.method, x.header, w.Header())
		}
		if code := "conflict"; w.Code == 412 {
			if got, _ := refusal(t, w); got != code {
				t.Errorf("%s with %s: %s", x.method, x.header, w.Body)
			}
		}
	}
}

// What is no document is refused, and the answer says where and why.
func TestBadDocuments(t *testing.T) {
	s, _ := newServer(t, nil)
	many := strings.Repeat(`{},`, document.MaxEntries) + "{}"
	for _, x := range []badRequest{
		{"PUT", "/v1/documents/todo/a", "", 400, "invalid_argument", "the text is empty"},
		{"PUT", "/v1/documents/todo/a", `{"entries":[1]}`, 400, "invalid_argument", "an entry must be an object"},
		{"PUT", "/v1/documents/todo/a", "{\"entries\":[\r\n{\"a\":1,\"a\":2}]}", 400, "invalid_argument", "line 2"},
		{"PUT", "/v1/documents/todo/a", `{"entries":[` + many + `]}`, 400, "invalid_argument", "limit of 4096"},
		{"PUT", "/v1/documents/todo/a", strings.Repeat(" ", mostDocument) + "{}", 413, "too_large", "8 MiB"},
		{"PUT", "/v1/documents/todo/a/b", "{}", 404, "not_found", "not found; GET /v1"},
		{"POST", "/v1/documents/todo", `{"_id":"a"}`, 400, "invalid_argument", "PUT /v1/documents/todo/"},
		{"PATCH", "/v1/documents/todo/a", `{"changes":[["?",0]]}`, 400, "invalid_argument", "unknown change type"},
		{"PATCH", "/v1/documents/todo/a", `{"rev":"800","changes":[["-","x"]]}`, 404, "missing", "deleted after version 800"},
		{"GET", "/v1/documents/todo?limit=0", "", 400, "invalid_argument", "from 1 to 1000"},
		{"PUT", "/v1/namespaces/todo", `{"pager":1}`, 400, "invalid_argument", `"pager" must be a string`},
	} {
		w := ask(s, x.method, x.path, x.body)
		if code, text := refusal(t, w); w.Code != x.status || code != x.code || !strings.Contains(text, x.says) {
			t.Errorf("%s %s %.60q: %d %s", x.method, x.path, x.body, w.Code, w.Body)
		}
	}
}

// With an Idempotency-Key, the parts that a node draws are the same in a repetition, and a PATCH is done once.
func TestDocumentKeys(t *testing.T) {
	s, _ := newServer(t, nil)
	one := ask(s, "PUT", "/v1/documents/todo/a", `[{"text":"milk"}]`, "Idempotency-Key: 1").Header().Get("ETag")
	hash, _, _ := strings.Cut(one, "-") // the fake store does not deduplicate, so the version differs
	if again := ask(s, "PUT", "/v1/documents/todo/a", `[{"text":"milk"}]`, "Idempotency-Key: 1").Header().Get("ETag"); !strings.HasPrefix(again, hash+"-") {
		t.Errorf("%s, then %s", one, again)
	}
	for i, key := range []string{"2", "2", "3"} {
		w := ask(s, "PATCH", "/v1/documents/todo/a", `{"changes":[["+",0,{"text":"tea"}]]}`, "Idempotency-Key: "+key)
		if again := strings.Contains(w.Body.String(), `"repeated":true`); w.Code != 200 || again != (i == 1) {
			t.Errorf("%d: %d %s", i, w.Code, w.Body)
		}
	}
	if w := ask(s, "GET", "/v1/documents/todo/a", ""); strings.Count(w.Body.String(), `"tea"`) != 2 {
		t.Error(fmt.Sprint(w.Body))
	}
}
