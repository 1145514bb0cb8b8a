//go:build long

package e2e

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// api sends requests to one node of a running cluster.
type api struct {
	t    *testing.T
	base string
}

func apiOf(l *live) api { return api{l.t, "http://" + l.do("nodes").Nodes[0].HTTP} }

func (a api) send(method, path, body string) (int, string) {
	a.t.Helper()
	status, text, err := request(a.t, method, a.base+path, body, "", nil)
	if err != nil {
		a.t.Fatal(err)
	}
	return status, text
}

func (a api) must(method, path, body string) string {
	a.t.Helper()
	status, text := a.send(method, path, body)
	if status >= http.StatusMultipleChoices {
		a.t.Fatalf("%s %s %q: %d %s", method, path, body, status, text)
	}
	return text
}

// refusal returns the message of a request that must be answered with 400.
func (a api) refusal(method, path, body string) string {
	a.t.Helper()
	var e answer
	status, text := a.send(method, path, body)
	if err := json.Unmarshal([]byte(text), &e); err != nil || status != http.StatusBadRequest {
		a.t.Fatalf("%s %s %q: %d %s", method, path, body, status, text)
	}
	return e.Error.Message
}

// hint returns the body that the refusal of another body recommends.
func (a api) hint(method, path, body string) string {
	a.t.Helper()
	text := a.refusal(method, path, body)
	_, hint, found := strings.Cut(text, "; send ")
	if !found {
		a.t.Fatalf("%s %s: no hint in %s", method, path, text)
	}
	return strings.TrimPrefix(hint, "no body, or ")
}

// Every route that takes a JSON object accepts the example that its errors recommend.
func TestHintsWork(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "3", "--timeout", "1m")
	a := apiOf(l)
	address := l.do("m 100").Address
	l.do("ns add todo")
	a.must("PUT", "/v1/documents/todo/groceries", "{}")
	a.must("POST", "/write", `{"addr":1,"value":"1"}`)

	var spec struct {
		Paths map[string]map[string]struct {
			OperationID string
			RequestBody struct{ Content map[string]any }
		}
	}
	if err := json.Unmarshal([]byte(a.must("GET", "/openapi.json", "")), &spec); err != nil {
		t.Fatal(err)
	}
	// These would disturb the other requests, never end, or need a pager or a hold, so their hints are only compared.
	notSent := map[string]string{"addNode": "{}", "corrupt": "{}", "recover": "{}", "kill": `{"for": "5s"}`, "pause": `{"for": "5s"}`,
		"startMonkey": `{"for": "5s"}`, "watchDocuments": `{"documents": ["todo/groceries"]}`,
		"pollPager": `{}`, "answerPager": `{}`, "stepRaft": `{"company": 1, "action": "deliver"}`}
	fill := strings.NewReplacer("{addr}", address, "{name}", "accounts", "{ns}/{id}", "todo/groceries", "{ns}", "todo", "{id}", "0", "{tool}", "diff", "{lock}", "deploy", "{handle}", "1")
	sent, batches := 0, map[string]string{}
	for _, pattern := range slices.Sorted(maps.Keys(spec.Paths)) {
		for _, method := range slices.Sorted(maps.Keys(spec.Paths[pattern])) {
			op := spec.Paths[pattern][method]
			if op.RequestBody.Content["application/json"] == nil || strings.Contains(pattern, "/documents/") { // their errors have no example
				continue
			}
			if op.RequestBody.Content["application/octet-stream"] != nil { // a table value, which has no fixed fields
				continue
			}
			method, path := strings.ToUpper(method), fill.Replace(pattern)+"?timeout=30s"
			hint := strings.ReplaceAll(a.hint(method, path, "{"), "0x500000001000", address)
			if op.OperationID == "makeBlock" { // its path has a name
				path = strings.Replace(path, address, "counter", 1)
			}
			if op.OperationID == "renewLock" { // the example's token stands for the caller's own
				var held struct{ Token string }
				path = strings.Replace(path, "deploy", "renewed", 1)
				if err := json.Unmarshal([]byte(a.must("POST", path, `{"ttl":"10m"}`)), &held); err != nil {
					t.Fatal(err)
				}
				hint = strings.Replace(hint, "100", held.Token, 1)
			}
			if strings.HasPrefix(pattern, "/v1/batch/") { // they need the table, and one frees the block
				batches[path] = hint
			} else if want, ok := notSent[op.OperationID]; !ok {
				a.must(method, path, hint)
				sent++
			} else if hint != want {
				t.Errorf("%s %s recommends %s", method, pattern, hint)
			}
			if op.OperationID == "beginFault" {
				l.do("heal")
			}
		}
	}
	if sent < 18 {
		t.Errorf("only %d hints were sent", sent)
	}
	for _, tool := range []string{"hash", "index", "annotate", "replay", "commit", "rebase", "synced"} {
		a.must("POST", "/v1/document-tools/"+tool, a.hint("POST", "/v1/document-tools/"+tool, "{"))
	}
	for _, shape := range []string{`{"do":[%s]}`, `{"do":[{"put":%s}]}`, `{"do":[{"remove":%s}]}`, `{"do":[{"add":%s}]}`, `{"do":[{"write":%s}]}`,
		`{"if":[%s]}`, `{"do":[{"malloc":%s}]}`, `{"do":[{"free":%s}]}`} {
		hint := strings.ReplaceAll(a.hint("POST", "/v1/transactions", strings.Replace(shape, "%s", "1", 1)), "0x500000001000", address)
		a.must("POST", "/v1/transactions?timeout=30s", strings.Replace(shape, "%s", hint, 1))
	}
	fresh := l.do("m 100").Address // the transactions have freed the first block
	for _, name := range []string{"malloc", "write", "read", "free", "put", "get"} {
		path := "/v1/batch/" + name + "?timeout=30s"
		if got := a.must("POST", path, strings.ReplaceAll(batches[path], address, fresh)); !strings.HasPrefix(got, `{"failed":0,`) {
			t.Errorf("%s recommends %s, which gives %s", path, batches[path], got)
		}
	}

	// The table that the hint made takes values. The JSON null, which would make one that does not, is refused.
	a.must("PUT", "/v1/tables/accounts/bob", `{"any":["thing"]}`)
	if text := a.refusal("PUT", "/v1/tables/t", `{"keys":"text","type":null}`); !strings.Contains(text, `"any"`) {
		t.Error(text)
	}
	a.must("PUT", "/v1/tables/t", `{"keys":"text","type":"null"}`)
	if x := l.do("kv table set text null"); !x.OK || !l.do("kv put set member null").OK {
		t.Errorf("a table of the type null: %v", x.Error)
	}
}
