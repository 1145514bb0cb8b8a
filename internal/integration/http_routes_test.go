package integration_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// httpGoodRequest is a request to a route, and its response. In want, "…" stands for any text. $NAME stands for the value that the
// field NAME had in the last response with such a field.
type httpGoodRequest struct {
	name, method, path, body string
	status                   int
	want                     string
}

// httpOnePagerCall is a heap whose custom pagers always have one call. Real calls need a second client that waits for them, as in
// the tests of pagers.
type httpOnePagerCall struct{ httpLostCompany }

func (httpOnePagerCall) PollPager(_ context.Context, _ string, _ uint64, p client.PagerPoll) (client.PagerBatch, error) {
	after := &client.Document{ID: "a", Entries: []client.DocumentEntry{{ID: "x", Sig: "1"}}}
	return client.PagerBatch{Cursor: p.Cursor + "+", Options: json.RawMessage(`{"k":1}`),
		Calls: []*client.PagerCall{{ID: "i", Handle: "h", Kind: client.PagerEdit, Document: "a", Cached: &client.Document{ID: "a"}, Proposed: after}}}, nil
}

func (httpOnePagerCall) AnswerPager(context.Context, string, uint64, string, *client.Document, error) error {
	return nil
}

func (httpOnePagerCall) PushDocument(_ context.Context, _ string, token uint64, _ *client.Document) (client.Edited, error) {
	return client.Edited{Rev: token, Hash: "1"}, nil
}

// httpTwoReplicas stores each register on two of three nodes, so that one node is not a replica.
func httpTwoReplicas(s *message.Settings) { s.RegisterReplicas = 2 }

// Every route answers a good request as the OpenAPI description says.
func TestHTTPGoodRequests(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(1), httpTwoReplicas, func(s *message.Settings) { s.WriteBack = true })
		s, operations := newHTTPServer(t, l, httpOnePagerCall{httpLostCompany{web.Client{Heap: l.conn.Heap}}}, 0), map[string]web.Operation{}
		l.do("lead all 0")
		for _, op := range web.Operations() {
			operations[op.ID] = op
		}
		unused, values := maps.Clone(operations), map[string]string{}
		values["receipt"] = s.ask("POST", "/v1/memory/"+httpFirst+"/add", `{"delta":0}`, "Receipt: yes").Header().Get("Receipt")
		for _, row := range httpGoodRequests() {
			expand := func(text string) string {
				return regexp.MustCompile(`\$[a-z]+`).ReplaceAllStringFunc(text, func(name string) string { return cmp.Or(values[name[1:]], name) })
			}
			op, path, body := operations[row.name], expand(row.path), expand(row.body)
			if delete(unused, row.name); row.name == "loadSnapshot" {
				body = values["file"]
			}
			w := s.ask(row.method, path, body, "Content-Type: nonsense")
			kind, got := w.Header().Get("Content-Type"), strings.TrimSuffix(w.Body.String(), "\n")
			if w.Code != row.status || !httpLike(expand(row.want), got) {
				t.Errorf("%s %s: %d %.700s; want %d %s", row.method, path, w.Code, got, row.status, expand(row.want))
				continue
			}
			if template := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(op.Path, "[^/]+"); op.Method != strings.Replace(row.method, "HEAD", "GET", 1) ||
				!regexp.MustCompile("^"+template+`(\?|$)`).MatchString(path) {
				t.Errorf("%s %s is not a request to %s", row.method, path, row.name)
			}
			if streamed := kind == "text/event-stream" || row.name == "saveSnapshot" || row.name == "exportTable"; w.Code == 200 && !streamed && w.Header().Get("Content-Length") != fmt.Sprint(w.Body.Len()) {
				t.Errorf("%s %s: Content-Length %q of %d bytes", row.method, path, w.Header().Get("Content-Length"), w.Body.Len())
			}
			if op.Method == "GET" && kind == "" {
				t.Errorf("%s %s has no content type", row.method, path)
			}
			if media, ok := httpDescription().Paths[op.Path][strings.ToLower(op.Method)].Responses[fmt.Sprint(w.Code)].Content["application/json"]; ok && row.name != "getValue" && row.name != "openapi" {
				if err := media.Schema.validateJSON(w.Body.Bytes()); err != nil {
					t.Errorf("%s %s: %v in %s", row.method, path, err, w.Body)
				}
			}
			var fields map[string]json.RawMessage
			if json.Unmarshal(w.Body.Bytes(), &fields) != nil && row.name == "saveSnapshot" {
				values["file"] = w.Body.String()
			}
			for name, value := range fields {
				values[name] = strings.Trim(string(value), `"`)
			}
		}
		for name := range unused {
			t.Errorf("no row of httpGoodRequests has the route %s", name)
		}
	})
}

// httpLike compares with a pattern in which … stands for any text.
func httpLike(pattern, s string) bool {
	return regexp.MustCompile(`(?s)^` + strings.ReplaceAll(regexp.QuoteMeta(pattern), "…", ".*") + `$`).MatchString(s)
}

// httpGoodRequests are in order: later rows use what earlier ones have created.
func httpGoodRequests() []httpGoodRequest {
	const described = `{"address":"` + httpFirst + `","size":100,"state":"allocated","blocks":[{"address":"` + httpFirst + `","size":100,"company":1,"nodes":[0,1,2]}],"handle":"` + httpFirst + `.100.…"`
	const oldPage, newPage = `{"_id":"p","entries":[{"_id":"a","_sig":"1","n":9007199254740993}]}`, `{"_id":"p","entries":[{"_id":"a","_sig":"2"}]}`
	return []httpGoodRequest{
		{"malloc", "POST", "/v1/malloc", `{"size":100}`, 201, `{"address":"0x500000001070","size":100,"blocks":[{"address":"0x500000001070","size":100,"company":1,"nodes":[0,1,2]}],"handle":"0x500000001070.100.…"}`},
		{"malloc", "POST", "/v1/malloc?timeout=30", " {\n\"size\" : 1 } ", 201, `{"address":"0x5000000010e0",…`},
		{"listAllocations", "GET", "/v1/allocations?limit=1", "", 200, `{"allocations":[` + described + `}],"next":"0x500000001070"}`},
		{"listAllocations", "GET", "/v1/allocations?from=0x500000000000&company=1&node=2&state=allocated", "", 200, `{"allocations":[{"address":"0x500000001000",…"0x500000001070",…}]}`},
		{"listAllocations", "GET", "/v1/allocations?node=3", "", 200, `{"allocations":[]}`},
		{"listAllocations", "GET", "/v1/allocations?state=part", "", 200, `{"allocations":[]}`},
		{"getAllocation", "GET", "/v1/allocations/0x500000001010", "", 200, described + `,"companies":[{"id":1,"owners":[0,1,2],"leader":0,"term":…}]}`},
		{"write", "PUT", "/v1/memory/" + httpFirst, "hello", 200, `{"address":"` + httpFirst + `","size":5,"index":…}`},
		{"read", "GET", "/v1/memory/87960930226176?size=5&timeout=500ms", "", 200, "hello"},
		{"read", "GET", "/v1/memory/0x500000001003", "", 200, "lo" + strings.Repeat("\x00", 95)},
		{"compareAndSwap", "POST", "/v1/memory/0x500000001008/cas", `{"old":"0","new":"0xFFFFFFFFFFFFFFFF"}`, 200, `{"address":"0x500000001008","swapped":true,"current":"0"}`},
		{"compareAndSwap", "POST", "/v1/memory/0x500000001008/cas", `{"new":5,"old":0}`, 200, `{"address":"0x500000001008","swapped":false,"current":"18446744073709551615"}`},
		{"fetchAdd", "POST", "/v1/memory/0x500000001008/add", `{"delta":3}`, 200, `{"address":"0x500000001008","old":"18446744073709551615"}`},
		{"fetchAdd", "POST", "/v1/memory/0x500000001008/add", `{"delta":"-1"}`, 200, `{"address":"0x500000001008","old":"2"}`},
		{"free", "DELETE", "/v1/allocations/" + httpFirst, "", 204, ""},
		{"listNodes", "GET", "/v1/nodes", "", 200, `{"nodes":[{"id":0,"state":"alive","pid":…"leads":[1],"owns":[1],…{"id":2,…"leads":[],"owns":[1],…]}`},
		{"clusterStatus", "GET", "/v1/status", "", 200, `{"verdict":"healthy: 3 nodes, 1 company, all replicas available…","state":"healthy","revive":[],…}`},
		{"picture", "GET", "/v1/picture", "", 200, `{"at_ms":…,"verdict":"healthy: 3 nodes, 1 company, …"nodes":[{"id":0,"state":"alive",…"owners":[{"node":0,"mark":"leads"},…}`},
		{"watchPicture", "HEAD", "/v1/picture/watch", "", 200, ""},
		{"watchPicture", "GET", "/v1/picture/watch?timeout=1s", "", 200, "retry: 1000\n\nevent: state\nid: 1\ndata: {\"at_ms\":…}\n"},
		{"watchRaft", "HEAD", "/v1/raft/watch", "", 200, ""},
		{"watchRaft", "GET", "/v1/raft/watch?timeout=1s", "", 200, "retry: 1000\n\nevent: frame\ndata: {\"at_ms\":…\"role\":\"leader\"…}\n"},
		{"listCompanies", "GET", "/v1/companies", "", 200, `{"companies":[{"id":0,…"owners":[0,1,2],"leader":0,"term":…]}`},
		{"listLeaders", "GET", "/v1/leaders", "", 200, `{"leaders":[{"company":0,"term":…{"company":1,…"leader":0,"from_ms":…}]}`},
		{"graph", "GET", "/v1/graph.dot", "", 200, "…\ndigraph allocations {…}"},
		{"graph", "GET", "/v1/graph.dot?what=cluster", "", 200, "…\ndigraph cluster {…}"},
		{"page", "GET", "/", "", 200, "<!doctype html>…"},
		{"pageStyle", "GET", "/page/page.css", "", 200, "…:root {…"},
		{"pageScript", "GET", "/page/page.js", "", 200, "…function apply(…"},
		{"index", "GET", "/v1", "", 200, `{"node":0,"routes":[{"method":"POST","path":"/v1/malloc",…`},
		{"metrics", "GET", "/metrics", "", 200, `…dmalloc_http_requests_total{code="201",route="POST /v1/malloc"} 2…node_says 1…`},
		{"healthz", "GET", "/healthz", "", 200, `{"ok":true,"node":0}`},
		{"readyz", "GET", "/readyz", "", 200, `{"ok":true,"node":0}`},
		{"openapi", "GET", "/openapi.json", "", 200, `…"openapi": "3.1.0"…`},
		{"client", "GET", "/client.js", "", 200, "…export { open };"},
		{"list", "GET", "/list", "", 200, "<!doctype html>…"},
		{"listStyle", "GET", "/list.css", "", 200, ":root {…"},
		{"listWorker", "GET", "/list-worker.js", "", 200, "…addEventListener(…"},
		{"origins", "GET", "/v1/origins", "", 200, `{"cluster":"…","origins":[]}`},

		{"writeRegister", "POST", "/write", `{"addr":1,"value":"I am server 1"}`, 200, `{"addr":1,"tag":{"ts":1,"writer":"…","op":1},"address":"1"}`},
		{"writeRegister", "POST", "/write", `{"value":"\u00e9\ud83d\ude00\u0000\"\/\\","addr":"0x1"}`, 200, `{"addr":1,"tag":{"ts":2,"writer":"…","op":2},"address":"1"}`},
		{"readRegister", "GET", "/read/1", "", 200, `{"addr":1,"value":"é😀\u0000\"/\\","tag":{"ts":2,"writer":"…","op":2},"address":"1"}`},
		{"writeRegister", "POST", "/write", `{"addr":18446744073709551615,"data":"/w=="}`, 200, `{"addr":18446744073709551615,"tag":{"ts":1,…,"address":"18446744073709551615"}`},
		{"readRegister", "GET", "/read/0xffffffffffffffff", "", 200, `{"addr":18446744073709551615,"data":"/w==","tag":{"ts":1,…,"address":"18446744073709551615"}`},
		{"writeRegister", "POST", "/write", `{"addr":2,"value":""}`, 200, `{"addr":2,…`},
		{"readRegister", "GET", "/read/2", "", 200, `{"addr":2,"value":"","tag":…`},
		{"storedRegister", "GET", "/registers/2", "", 200, `{"addr":2,"value":"","tag":…`},
		{"listRegisters", "GET", "/v1/registers", "", 200, `{"node":0,"registers":[{"addr":1,"size":10,"tag":{…},"address":"1"},{"addr":2,"size":0,"tag":{…},"address":"2"},{"addr":18446744073709551615,…}]}`},
		{"listRegisters", "GET", "/v1/registers?node=0&from=2&limit=1", "", 200, `{"node":0,"registers":[{"addr":2,…}],"next":18446744073709551615,"next_address":"18446744073709551615"}`},
		{"listRegisters", "GET", "/v1/registers?node=0&from=18446744073709551615&limit=1000", "", 200, `{"node":0,"registers":[{"addr":18446744073709551615,…}]}`},
		{"listRegisters", "GET", "/v1/registers?limit=1", "", 200, `{"node":0,"registers":[{"addr":1,…}],"next":2,"next_address":"2"}`},
		{"listRegisters", "GET", "/v1/registers?node=1&from=0x3", "", 200, `{"node":1,"registers":[]}`},
		{"registerPlace", "GET", "/v1/registers/1/place", "", 200, `{"addr":1,"shard":580,"epoch":1,"nodes":[0,1],"address":"1"}`},
		{"registerMembers", "GET", "/v1/register-members", "", 200, `{"cluster":"…","epoch":1,"replicas":2,"members":[{"node":0,"incarnation":0},…]}`},
		{"spreadRegisters", "PUT", "/v1/register-members?timeout=10m", `{"nodes":[0, 2]}`, 200, `{"nodes":[0,2],"ms":…}`},
		{"registerMembers", "GET", "/v1/register-members", "", 200, `{"cluster":"…","epoch":3,"replicas":2,"members":[{"node":0,"incarnation":0},{"node":2,"incarnation":0}]}`},
		{"writeRegister", "POST", "/write", `{"addr":7,"value":"20 22"}`, 200, `{"addr":7,…`},
		{"runJob", "POST", "/v1/jobs", `{"job":"sum","addresses":[7,"reg:7"],"args":{"as":"text"}}`, 200, `{"job":"sum","node":…,"result":{"sum":84,"numbers":4},"local_bytes":10,"remote_bytes":0,"holds":{…},"job_ms":…}`},
		{"runJob", "POST", "/v1/jobs", `{"job":"count","addresses":["0x500000001070"]}`, 200, `{"job":"count",…"result":{"bytes":100,…`},
		{"addJob", "PUT", "/v1/jobs/mine.wasm", shellModule(""), 200, `{"name":"mine.wasm","size":38,"sha256":"…","generation":…}`},
		{"listJobs", "GET", "/v1/jobs", "", 200, `{"jobs":[…{"name":"sum","built_in":true,"about":"…"},…{"name":"mine.wasm","built_in":false,"size":38,"sha256":"…"}]}`},
		{"runJob", "POST", "/v1/jobs", `{"job":"mine.wasm","addresses":[]}`, 200, `{"job":"mine.wasm",…"result":null,…}`},
		{"dropJob", "DELETE", "/v1/jobs/mine.wasm", "", 204, ""},
		{"status", "GET", "/status/", "", 200, "pong"},

		{"listLeases", "GET", "/v1/leases", "", 200, `{"leases":[]}`},
		{"lease", "POST", "/v1/leases", `{"address":"0x500000001080","mode":"w","length_ms":2000}`, 201, `{"company":1,"address":"0x500000001000","size":4096,"mode":"w","token":…,"holder":0,"session":…,"length_ms":2000,"ms_left":…,"write_back":true}`},
		{"listLeases", "GET", "/v1/leases", "", 200, `{"leases":[{"company":1,"address":"0x500000001000",…"length_ms":2000,…}]}`},
		{"write", "PUT", "/v1/memory/0x500000001070", "hello", 200, `{"address":"0x500000001070","size":5,"index":…}`},
		{"release", "DELETE", "/v1/leases/0x500000001071", "", 200, `{"company":1,"address":"0x500000001000",…`},
		{"lease", "POST", "/v1/leases", `{"address":87960930226288,"mode":"r"}`, 201, `{"company":1,…"mode":"r",…"length_ms":10000,…}`},
		{"release", "DELETE", "/v1/leases/0x500000001070", "{}", 200, `…"mode":"r"…`},
		{"lease", "POST", "/v1/leases", `{"address":"0x500000001070","mode":"w","length_ms":7000}`, 201, `…"write_back":true}`},
		{"write", "PUT", "/v1/memory/0x500000001070", "hello", 200, `{"address":"0x500000001070","size":5,"index":0,"write_back":true}`},
		{"sync", "POST", "/v1/sync", "", 200, `{"bytes":5}`},
		{"sync", "POST", "/v1/sync", "{}", 200, `{"bytes":0}`},
		{"write", "PUT", "/v1/memory/0x500000001070", "hi", 200, `…"write_back":true}`},
		{"sync", "POST", "/v1/sync", `{"address":"0x500000001070"}`, 200, `{"bytes":2}`},

		{"release", "DELETE", "/v1/leases/0x500000001070", "", 200, `…"mode":"w"…`},
		{"acquireLock", "POST", "/v1/locks/a", `{"ttl":"2s","wait":"5m","holder":"web-3"}`, 200, `{"name":"a","token":"…","ms_left":2000,"holder":"web-3","waited_ms":…}`},
		{"renewLock", "PUT", "/v1/locks/a", `{"token":$token}`, 200, `{"name":"a","token":"$token","ms_left":10000}`},
		{"getLock", "GET", "/v1/locks/a", "", 200, `{"name":"a","token":"$token","ms_left":…,"holder":"web-3"}`},
		{"releaseLock", "DELETE", "/v1/locks/a?token=$token", "", 204, ""},
		{"listLocks", "GET", "/v1/locks", "", 200, `{"locks":[]}`},
		{"acquireLock", "POST", "/v1/locks/a", "", 200, `{"name":"a",…"holder":"192.0.2.1","waited_ms":…}`},
		{"pollPager", "POST", "/v1/pagers/news/calls?token=7", `{"cursor":"c","wait":"1m","watched":["a"]}`, 200, `{"calls":[{"id":"i","handle":"h","kind":"edit","document":"a","ms_left":0,"cached":{…"changes":[["+",0,{"_id":"x","_sig":"1"}]]}],"cursor":"c+","options":{"k":1},"reset":false}`},
		{"answerPager", "PUT", "/v1/pagers/news/calls/h?token=7", `{"document":{"entries":[{"text":"a"}]}}`, 204, ""},
		{"pushDocument", "PUT", "/v1/pagers/news/documents/a?token=7", `{"entries":[]}`, 200, `{"rev":"7","hash":"1"}`},
		{"evictDocument", "DELETE", "/v1/pagers/news/documents/a?token=7", "", 204, ""},

		{"malloc", "POST", "/v1/malloc", `{"size":10,"name":"config"}`, 201, `{"address":"0x…,"name":"config","handle":"0x…"}`},
		{"makeBlock", "PUT", "/v1/allocations/config", `{"size":10}`, 200, `{"address":"0x…,"name":"config","handle":"0x…","created":false}`},
		{"malloc", "POST", "/v1/malloc", `{"size":10,"acks":"all"}`, 201, `{"address":"0x…,"acks":"all","handle":"0x…"}`},
		{"write", "PUT", "/v1/memory/config", "named", 200, `…"size":5,…`},
		{"read", "GET", "/v1/memory/config?size=5", "", 200, "named"},
		{"listNames", "GET", "/v1/names", "", 200, `{"names":[{"name":"config","address":"0x…"}]}`},
		{"setName", "PUT", "/v1/names/other", `{"address":"0x5000000010e0"}`, 200, `{"name":"other","address":"0x5000000010e0"}`},
		{"dropName", "DELETE", "/v1/names/other", "", 204, ""},
		{"transact", "POST", "/v1/transactions", `{"do":[{"malloc":{"size":10}}]}`, 200, `{"changes":1,"companies":[1],"done":[{"address":"0x5000000010…"}]}`},
		{"receipt", "GET", "/v1/receipts/$receipt", "", 200, "c2sp.org/tlog-proof@v1\n…"},
		{"keys", "GET", "/v1/keys", "", 200, "# The keys of this cluster's nodes.…\nmajority 2…"},

		{"listSnapshots", "GET", "/v1/snapshots", "", 200, `{"snapshots":[],"schedule":null}`},
		{"snap", "POST", "/v1/snapshots", `{"note":"before \"it\""}`, 201, `{"id":"…","taken":"2000-01-01T…Z","note":"before \"it\"","allocations":5,"size":131,"new":…,"companies":1,"waited_ms":…,"registers":4}`},
		{"snap", "POST", "/v1/snapshots", "", 201, `{"id":"…Z","allocations":5,…}`},
		{"listSnapshots", "GET", "/v1/snapshots", "", 200, `{"snapshots":[{"id":"…,"copies":3,"wanted":3,"alone":…},{"id":"…}],"schedule":null}`},
		{"getSnapshot", "GET", "/v1/snapshots/last", "", 200, `{"id":"$id",…"wanted":3,"alone":…}`},
		{"readSnapshot", "GET", "/v1/snapshots/last/memory/config?size=5", "", 200, "named"},
		{"readSnapshot", "GET", "/v1/snapshots/last/memory/0x500000001003", "", 200, "ed" + strings.Repeat("\x00", 5)},
		{"restoreSnapshot", "POST", "/v1/snapshots/last/restore", "", 200, `{"restored":"$id","undo":"…","waited_ms":…}`},
		{"saveSnapshot", "GET", "/v1/snapshots/last/file", "", 200, "…"},
		{"dropSnapshot", "DELETE", "/v1/snapshots/last", "", 204, ""},
		{"loadSnapshot", "POST", "/v1/snapshots/file", "the saved file", 201, `{"id":"$undo","taken":"2000-01-01T…Z","note":"before …","allocations":5,"size":131,"companies":1,"known":false,"registers":4}`},
		{"scheduleSnapshots", "PUT", "/v1/snapshot-schedule", `{"every_ms":3600000,"keep":24}`, 200, `{"every_ms":3600000,"keep":24}`},
		{"listSnapshots", "GET", "/v1/snapshots", "", 200, `{"snapshots":[…],"schedule":{"every_ms":3600000,"keep":24}}`},

		{"makeTable", "PUT", "/v1/tables/accounts", `{"keys":"text","type":{"a":"int"}}`, 200, `{"name":"accounts","id":"…","key":"text","types":[{"a":"int"}],"companies":2}`},
		{"listTables", "GET", "/v1/tables", "", 200, `{"tables":[{"name":"accounts",…}]}`},
		{"putValue", "PUT", "/v1/tables/accounts/bob", `{"a":1}`, 200, `{"key":"bob","version":…,"type":1,"size":4}`},
		{"putValue", "PUT", "/v1/tables/accounts/alice", `{"a":2}`, 200, `{"key":"alice",…`},
		{"makeTable", "PUT", "/v1/tables/files", `{"keys":"content","type":"any"}`, 200, `{"name":"files",…`},
		{"putContent", "POST", "/v1/tables/files", `{"a":3}`, 201, `{"key":"…",…`},
		{"getValue", "GET", "/v1/tables/accounts/alice", "", 200, `{"a":2}`},
		{"listKeys", "GET", "/v1/tables/accounts?from=a&limit=1", "", 200, `{"keys":[{"key":"alice","version":…,"type":1,"size":4}],"next":"bob"}`},
		{"listKeys", "GET", "/v1/tables/accounts?prefix=b&values=true", "", 200, `{"keys":[{"key":"bob","value":{"a":1},"version":…,"type":1,"size":4}],"next":""}`},
		{"listKeys", "GET", "/v1/tables/accounts?count=true", "", 200, `{"keys":[],"next":"","count":2}`},
		{"listKeys", "GET", "/v1/tables/accounts?end=bob", "", 200, `{"keys":[{"key":"alice","version":…,"type":1,"size":4}],"next":""}`},
		{"expireKey", "PUT", "/v1/tables/accounts/bob/ttl", `{"ttl":"1h"}`, 204, ""},
		{"persistKey", "DELETE", "/v1/tables/accounts/bob/ttl", "", 204, ""},
		{"makeTable", "PUT", "/v1/tables/visits", `{"keys":"text","type":"int"}`, 200, `{"name":"visits",…`},
		{"incrementKey", "POST", "/v1/tables/visits/a/increment", `{"delta":-3,"ttl":"1h"}`, 200, `{"key":"a","value":-3,"version":…,"ms_left":3600000}`},
		{"dropTable", "DELETE", "/v1/tables/visits", "", 204, ""},
		{"removePrefix", "POST", "/v1/tables/accounts/remove", `{"prefix":"b"}`, 200, `{"removed":1}`},
		{"removeKey", "DELETE", "/v1/tables/accounts/alice", "", 204, ""},
		{"mallocBatch", "POST", "/v1/batch/malloc", `{"mallocs":[{"size":8},{"size":9999999999}]}`, 200, `{"failed":1,"results":[{"address":"0x5…"},{"error":{"code":"out_of_memory","message":"…"}}]}`},
		{"writeBatch", "POST", "/v1/batch/write", `{"writes":[{"address":"config","value":"ab"},{"address":"config+2","data":"Yw=="}]}`, 200, `{"failed":0,"results":[{},{}]}`},
		{"readBatch", "POST", "/v1/batch/read", `{"reads":[{"address":"config","size":3}]}`, 200, `{"failed":0,"results":[{"data":"YWJj"}]}`},
		{"freeBatch", "POST", "/v1/batch/free", `{"frees":[]}`, 200, `{"failed":0,"results":[]}`},
		{"putBatch", "POST", "/v1/batch/put", `{"table":"files","puts":[{"value":2}]}`, 200, `{"failed":0,"results":[{"key":"…","version":…}]}`},
		{"putBatch", "POST", "/v1/batch/put", `{"table":"accounts","puts":[{"key":"alice","value":{"a":3}},{"key":"bob","value":{"a":7},"ttl":"1h"}]}`, 200, `{"failed":0,"results":[{"version":…},{"version":…}]}`},
		{"getBatch", "POST", "/v1/batch/get", `{"table":"accounts","gets":[{"key":"bob"},{"key":"missing"}]}`, 200, `{"failed":1,"results":[{"value":{"a":7},"version":…,"ms_left":…},{"error":{"code":"missing","message":"…"}}]}`},
		{"exportTable", "GET", "/v1/export/accounts?format=csv", "", 200, "key,a…\nalice,3…\nbob,7…"},
		{"importTable", "POST", "/v1/import/t?create=true&key=a,b&decimal=comma&encoding=latin1", "a,b\n1,2\n", 200, `{"keys":1,"expired":0…}`},
		{"dropTable", "DELETE", "/v1/tables/accounts", "", 204, ""},

		{"documentTool", "POST", "/v1/document-tools/hash", `{"document":{"_id":"hello","entries":[{"_id":"x","_sig":"nohteunth"}]}}`, 200, `{"hash":"3629729099"}`},
		{"documentTool", "POST", "/v1/document-tools/index", `{"document":` + oldPage + `}`, 200, `{"index":{"a":0}}`},
		{"documentTool", "POST", "/v1/document-tools/diff", `{"from":` + oldPage + `,"to":` + newPage + `}`, 200, `{"changes":[["M",{"_id":"a","_sig":"2"}]]}`},
		{"documentTool", "POST", "/v1/document-tools/replay", `{"document":` + oldPage + `,"changes":[["NEXT_M","q"]]}`, 200, `{"document":{"_id":"p",…"_next":"q",…9007199254740993…`},
		{"documentTool", "POST", "/v1/document-tools/commit", `{"older":` + oldPage + `,"newer":` + newPage + `}`, 200, `{"document":{…"__changes":[["M",{"_id":"a","_sig":"2"}]],"__changes_id":"…"}}`},
		{"documentTool", "POST", "/v1/document-tools/synced", `{"document":{"_id":"p","__changes":[],"__changes_id":"g\u0031"},"id":"g1"}`, 200, `{"document":{"_id":"p","_head":null,"_next":null,"_hash":"…","entries":[],"__index":{}}}`},
		{"makeNamespace", "PUT", "/v1/namespaces/todo", `{}`, 200, `{"name":"todo","pager":"cluster"}`},
		{"makeNamespace", "PUT", "/v1/namespaces/todo", `{"pager":"cluster","options":{"a":1}}`, 200, `{"name":"todo","pager":"cluster","options":{"a":1}}`},
		{"listNamespaces", "GET", "/v1/namespaces", "", 200, `{"namespaces":[{"name":"todo",…}]}`},
		{"putDocument", "PUT", "/v1/documents/todo/hello", `{"entries":[{"_id":"a","_sig":"nohteunth","text":"milk"}]}`, 200, `{"rev":"…","hash":"3629729099"}`},
		{"getDocument", "GET", "/v1/documents/todo/hello", "", 200, `{"_id":"hello","_head":null,"_next":null,"_hash":"3629729099","entries":[{"_id":"a","_sig":"nohteunth","text":"milk"}],"__index":{"a":0}}`},
		{"patchDocument", "PATCH", "/v1/documents/todo/hello", `{"rev":"$rev","changes":[["M",{"_id":"a","_sig":"b","text":"tea"},"seen"],["-","b"]],"changes_id":"g1"}`, 200, `{"rev":"…","hash":"…","met":[{"change":["M",{"_id":"a","_sig":"b","text":"tea"},"seen"],"entry":{"_id":"a","_sig":"nohteunth","text":"milk"}}],"dropped":[["-","b"]]}`},
		{"patchDocument", "PATCH", "/v1/documents/todo/hello", `{"rev":"$rev","changes":[["M",{"_id":"a","_sig":"b","text":"tea"},"seen"],["-","b"]],"changes_id":"g1"}`, 200, `{"rev":"$rev",…"repeated":true}`},
		{"patchDocument", "PATCH", "/v1/documents/todo/hello2", `{"changes":[["NEXT_M","hello"]]}`, 200, `{"rev":"…",…}`},
		{"postDocument", "POST", "/v1/documents/todo", `[{"text":"milk"}]`, 201, `{"id":"…","rev":"…",…}`},
		{"watchDocument", "HEAD", "/v1/documents/todo/hello/watch", "", 200, ""},
		{"watchDocument", "GET", "/v1/documents/todo/hello/watch?timeout=100ms", "", 200, "retry: 1000\n\nevent: document\n…\"text\":\"tea\"…"},
		{"watchDocuments", "POST", "/v1/watch?timeout=100ms", `{"documents":["todo/hello"]}`, 200, "retry: 1000\n\nevent: document\n…\"text\":\"tea\"…"},
		{"listDocuments", "GET", "/v1/documents/todo?from=hello&limit=1", "", 200, `{"documents":[{"id":"hello","rev":"…","size":…}],"next":"hello2"}`},
		{"dropDocument", "DELETE", "/v1/documents/todo/hello", "", 204, ""},
		{"dropNamespace", "DELETE", "/v1/namespaces/todo", "", 204, ""},

		{"recover", "POST", "/v1/companies/2/recover", `{"yes":true}`, 200, `{"company":2,"generation":1,"node":1,"index":41,"survivors":[{"node":1,"index":41}],"missing":[0,2]}`},
		{"lead", "POST", "/v1/companies/1/lead", `{"node":1}`, 200, `{"company":1,"node":1}`},
		{"setMaster", "PUT", "/v1/master", `{"node":1}`, 200, `{"node":1,"leads":[0,1],"later":[],"other":[]}`},
		{"dropMaster", "DELETE", "/v1/master", "", 204, ""},
		{"startMonkey", "POST", "/v1/monkey", "", 201, `{"running":true,"seed":0,"every_ms":0,…"text":"start ","script":[]}`},
		{"startMonkey", "POST", "/v1/monkey", `{"every":"2s","faults":"kill,pause","at":"leaders","seed":7,"for":"1m"}`, 201, `{"running":true,"seed":7,"every_ms":2000,"at":"leaders",…"took_ms":60000,…"text":"start kill,pause","script":[]}`},
		{"monkey", "GET", "/v1/monkey", "", 200, `{"running":true,"seed":7,…}`},
		{"stopMonkey", "DELETE", "/v1/monkey", "", 200, `{"running":false,"seed":7,…}`},
		{"listFaults", "GET", "/v1/faults", "", 200, `{"faults":[]}`},
		{"beginFault", "POST", "/v1/faults", `{"fault":"slow 0 1 50ms","for":"5s"}`, 201, `{"id":1,"kind":"slow","fault":"slow 0 1 50ms","left_ms":5000}`},
		{"beginFault", "POST", "/v1/faults", `{"fault":"partition 0|1"}`, 201, `{"id":2,"kind":"partition","fault":"partition 0|1"}`},
		{"listFaults", "GET", "/v1/faults", "", 200, `{"faults":[{"id":1,"kind":"slow","fault":"slow 0 1 50ms","left_ms":5000},{"id":2,…}]}`},
		{"heal", "DELETE", "/v1/faults/1", "", 200, `{"healed":[{"id":1,…}]}`},
		{"healAll", "DELETE", "/v1/faults", "", 200, `{"healed":[{"id":2,…}]}`},
		{"healAll", "DELETE", "/v1/faults", "{}", 200, `{"healed":[]}`},
		{"beginFault", "POST", "/v1/faults", `{"fault":"raft hold 1"}`, 201, `{"id":3,"kind":"hold","fault":"raft hold 1"}`},
		{"stepRaft", "POST", "/v1/raft/step", `{"company":1,"action":"timeout","node":1}`, 200, `{"step":{"node":1,"text":"is the leader,…"pending":[{"id":1,"from":1,"to":0,"kind":"heartbeat",…`},
		{"stepRaft", "POST", "/v1/raft/step", `{"company":1,"action":"drop","id":2}`, 200, `{"step":{"message":{"id":2,…"lost":true,…"pending":[{"id":1,…`},
		{"stepRaft", "POST", "/v1/raft/step", `{"company":1,"action":"deliver"}`, 200, `{"step":{"message":{"id":1,…"pending":[{"id":3,"from":0,"to":1,"kind":"heartbeat_ack",…`},
		{"heal", "DELETE", "/v1/faults/3", "", 200, `{"healed":[{"id":3,…}]}`},

		{"addNode", "POST", "/v1/nodes", `{"host":"alpha","zone":"east"}`, 201, `{"id":3,"state":"alive",…"host":"alpha","zone":"east",…`},
		{"removeNode", "DELETE", "/v1/nodes/3", "", 200, `{"node":3,"done":true,"left":0,"of":…,"text":""}`},
		{"addNode", "POST", "/v1/nodes", "", 201, `{"id":4,…`},
		{"removeNode", "DELETE", "/v1/nodes/4", "", 200, `{"node":4,"done":true,…`},
		{"setMaster", "PUT", "/v1/master?timeout=30s", `{"node":0}`, 200, `{"node":0,"leads":[0,1],"later":[],"other":[]}`},
		{"pause", "POST", "/v1/nodes/2/pause", "", 200, `{"node":2,…"took_over":[],"without_leader":[]}`},
		{"resume", "POST", "/v1/nodes/2/resume", "", 200, `{"node":2,…`},
		{"pause", "POST", "/v1/nodes/2/pause", `{}`, 200, `{"node":2,…`},
		{"listFaults", "GET", "/v1/faults", "", 200, `{"faults":[{"id":0,"kind":"pause","fault":"pause 2"}]}`},
		{"pause", "POST", "/v1/nodes/2/pause", `{"for":"50ms"}`, 200, `{"node":2,…`},
		{"listFaults", "GET", "/v1/faults", "", 200, `{"faults":[{"id":0,"kind":"pause","fault":"pause 2","left_ms":50}]}`},
		{"resume", "POST", "/v1/nodes/2/resume", "", 200, `{"node":2,…`},
		{"kill", "POST", "/v1/nodes/0/kill", `{"for":"5s"}`, 200, `{"node":0,"ms":…,"took_over":[{"company":0,"node":…,"gap_ms":…},{"company":1,…}],"without_leader":[]}`},
		{"listFaults", "GET", "/v1/faults", "", 200, `{"faults":[{"id":0,"kind":"kill","fault":"kill 0","left_ms":5000}]}`},
		{"corrupt", "POST", "/v1/nodes/0/corrupt", "", 200, `{"node":0,"seed":5,"flips":[{"file":"raft/a.log","offset":7,"bit":3}]}`},
		{"corrupt", "POST", "/v1/nodes/0/corrupt", `{"seed":"7"}`, 200, `{"node":0,"seed":7,…}`},
		{"corrupt", "POST", "/v1/nodes/0/corrupt", `{"seed":7}`, 200, `{"node":0,"seed":7,…}`},
		{"kill", "POST", "/v1/nodes/1/kill", "", 200, `{"node":1,…"without_leader":[0,1]}`},
		{"clusterStatus", "GET", "/v1/status", "", 200, `{"verdict":"unavailable: companies 0,1 have no majority…"revive":[[0],[1]],…}`},
		{"revive", "POST", "/v1/nodes/0/revive?timeout=30s", "{}", 200, `{"node":0,"ms":…}`},
	}
}
