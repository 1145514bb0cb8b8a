package integration_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

func newKeyedAPI(t *testing.T) *testcluster.API {
	return testcluster.NewAPI(t, 3, testcluster.Companies(3))
}

// keyedCase is a keyed request, and changes after it that would make a second execution visible.
type keyedCase struct {
	op      string // the route's id
	before  []string
	request string // $ stands for the address, id or token in the last answer of before
	header  string
	status  int
	after   []string
	watch   string // a GET whose answer no repetition may change
}

func keyedCases() []keyedCase {
	const (
		block  = `POST /v1/malloc {"size":8}`
		blocks = "GET /v1/allocations"
		snap   = `POST /v1/snapshots {"note":"other"}`
	)
	named := func(name string) string { return fmt.Sprintf(`POST /v1/malloc {"size":8,"name":%q}`, name) }
	rebind := func(name string) []string { return []string{"DELETE /v1/allocations/" + name, block, named(name)} }
	table := func(name string) string { return "PUT /v1/tables/" + name + ` {"keys":"text","type":"int"}` }
	content := func(name string) string { return "PUT /v1/tables/" + name + ` {"keys":"content","type":"bytes"}` }
	space := func(name string) string { return "PUT /v1/namespaces/" + name + " {}" }
	document := func(name, text string) string { return "PUT /v1/documents/" + name + ` [{"text":"` + text + `"}]` }
	lock := func(name string) string { return "POST /v1/locks/" + name + ` {"ttl":"1h"}` }
	list := func(requests ...string) []string { return requests }
	large := strings.Repeat("x", 2*message.MaxData+1)
	return []keyedCase{
		{"malloc", nil, named("m1"), "", 201, list("DELETE /v1/allocations/m1"), blocks},
		{"makeBlock", nil, `PUT /v1/allocations/m3 {"size":8}`, "", 200, list("DELETE /v1/allocations/m3"), blocks},
		{"makeBlock", list(named("m4")), `PUT /v1/allocations/m4 {"size":8}`, "", 200, list("DELETE /v1/allocations/m4"), blocks},
		{"malloc", list(named("m2")), named("m2"), "", 409, list("DELETE /v1/allocations/m2", block), blocks},
		{"free", list(named("f1")), "DELETE /v1/allocations/f1", "", 204, list(block, named("f1")), blocks},
		{"write", list(named("w1")), "PUT /v1/memory/w1 first", "", 200, rebind("w1"), "GET /v1/memory/w1"},
		{"write", list(block), "PUT /v1/memory/$ first", "", 200, list("DELETE /v1/allocations/$"), blocks},
		{"write", list(block), "PUT /v1/memory/$ more than fits", "", 400, nil, "GET /v1/memory/$"},
		{"write", list(`POST /v1/malloc {"size":3000000}`), "PUT /v1/memory/$ " + large, "", 200, list("DELETE /v1/allocations/$"), blocks},
		{"compareAndSwap", list(named("c1")), `POST /v1/memory/c1/cas {"old":0,"new":1}`, "", 200, rebind("c1"), "GET /v1/memory/c1"},
		{"fetchAdd", list(named("a1")), `POST /v1/memory/a1/add {"delta":1}`, "", 200, rebind("a1"), "GET /v1/memory/a1"},
		{"transact", list(named("t1")), `POST /v1/transactions {"do":[{"free":{"address":"t1"}},{"malloc":{"size":8}}]}`, "", 200, list(named("t1")), blocks},
		{"transact", list(block), `POST /v1/transactions {"if":[{"address":"$","word":0}]}`, "", 200, list("PUT /v1/memory/$ x"), blocks},
		{"transact", list(block), `POST /v1/transactions {"if":[{"address":"$","word":1}],"do":[{"add":{"address":"$","delta":1}}]}`, "", 412,
			list(`POST /v1/memory/$/add {"delta":1}`), "GET /v1/memory/$"},
		{"transact", list(table("t2")), `POST /v1/transactions {"do":[{"put":{"table":"t2","key":"a","value":1}},{"put":{"table":"t2","key":"b","value":1}},` +
			`{"put":{"table":"t2","key":"c","value":1}},{"put":{"table":"t2","key":"d","value":1}}]}`, "", 200, list("DELETE /v1/tables/t2", table("t2")), "GET /v1/tables/t2"},
		{"mallocBatch", nil, `POST /v1/batch/malloc {"mallocs":[{"size":8},{"size":0},{"size":2000000},{"size":8}]}`, "", 200, list(block), blocks},
		{"freeBatch", list(named("b1"), block), `POST /v1/batch/free {"frees":[{"address":"b2"},{"address":"b1"},{"address":"$"}]}`, "", 200, list(named("b2"), named("b1"), block), blocks},
		{"writeBatch", list(named("b3")), `POST /v1/batch/write {"writes":[{"address":"b4","value":"a"},{"address":"b3","value":"bb"},{"address":"b3+1","value":"c"}]}`, "", 200,
			list(named("b4"), "PUT /v1/memory/b3 later"), "GET /v1/memory/b3"},
		{"writeBatch", nil, `POST /v1/batch/write {"writes":[{"address":"b3","value":"first"}]}`, "", 200, rebind("b3"), "GET /v1/memory/b3"},
		{"putBatch", list(table("b5")), `POST /v1/batch/put {"table":"b5","puts":[{"key":"a","value":1,"version":0},{"key":"b","value":1},{"key":"b","value":2},{"key":"c","value":"x"}]}`, "", 200,
			list("DELETE /v1/tables/b5", table("b5")), "GET /v1/tables/b5"},
		{"acquireLock", nil, `POST /v1/locks/l1 {"ttl":"1h","wait":"1m"}`, "", 200, nil, "GET /v1/locks/l0"},
		{"acquireLock", list(lock("l2")), lock("l2"), "", 409, list("DELETE /v1/locks/l2?token=$"), "GET /v1/locks/l2"},
		{"renewLock", list(lock("l3")), `PUT /v1/locks/l3 {"token":"$","ttl":"1h"}`, "", 200, list("DELETE /v1/locks/l3?token=$"), "GET /v1/locks/l3"},
		{"releaseLock", list(lock("l4")), "DELETE /v1/locks/l4?token=$", "", 204, nil, "GET /v1/locks/l4"},
		{"setName", list(block), `PUT /v1/names/n1 {"address":"$"}`, "", 200, list("DELETE /v1/names/n1"), "GET /v1/names"},
		{"dropName", list(named("n2")), "DELETE /v1/names/n2", "", 204, list(named("n2")), "GET /v1/names"},
		{"makeTable", nil, table("k1"), "", 200, list("DELETE /v1/tables/k1"), "GET /v1/tables"},
		{"dropTable", list(table("k2")), "DELETE /v1/tables/k2", "", 204, list(table("k2"), "PUT /v1/tables/k2/a 1"), "GET /v1/tables/k2"},
		{"dropTable", nil, "DELETE /v1/tables/k3", "", 404, list(table("k3")), "GET /v1/tables"},
		{"putValue", list(table("k4")), "PUT /v1/tables/k4/a 1", "", 200, list("DELETE /v1/tables/k4", table("k4")), "GET /v1/tables/k4"},
		{"putValue", list("PUT /v1/tables/k4/b 1"), "PUT /v1/tables/k4/b 2", "If-None-Match: *", 412, list("DELETE /v1/tables/k4/b"), "GET /v1/tables/k4"},
		{"putValue", list("PUT /v1/tables/k4/c 1"), "PUT /v1/tables/k4/c 2", "If-Match: *", 200, list("DELETE /v1/tables/k4/c"), "GET /v1/tables/k4"},
		{"putValue", nil, "PUT /v1/tables/k4/d?timeout=30s&ttl=1h 1", "", 200, list("PUT /v1/tables/k4/d 2"), "GET /v1/tables/k4"},
		{"putValue", nil, "PUT /v1/tables/k5/a 1", "", 404, list(table("k5")), "GET /v1/tables/k5"},
		{"removeKey", list("PUT /v1/tables/k4/d 1"), "DELETE /v1/tables/k4/d", "", 204, list("PUT /v1/tables/k4/d 2"), "GET /v1/tables/k4"},
		{"removeKey", nil, "DELETE /v1/tables/k4/e", "", 404, list("PUT /v1/tables/k4/e 2"), "GET /v1/tables/k4"},
		{"incrementKey", nil, `POST /v1/tables/k4/n/increment {"delta":5}`, "", 200, list("POST /v1/tables/k4/n/increment"), "GET /v1/tables/k4/n"},
		{"incrementKey", nil, `POST /v1/tables/k4/n/increment {"delta":9223372036854775807}`, "", 400, list("DELETE /v1/tables/k4/n"), "GET /v1/tables/k4"},
		{"expireKey", list("PUT /v1/tables/k4/x 1"), `PUT /v1/tables/k4/x/ttl {"ttl":"1h"}`, "", 204, list("PUT /v1/tables/k4/x 2"), "GET /v1/tables/k4"},
		{"expireKey", nil, `PUT /v1/tables/k4/y/ttl {"ttl":"1h"}`, "", 404, list("PUT /v1/tables/k4/y 2"), "GET /v1/tables/k4"},
		{"persistKey", nil, "DELETE /v1/tables/k4/y/ttl", "", 204, list("DELETE /v1/tables/k4/y"), "GET /v1/tables/k4"},
		{"importTable", nil, "POST /v1/import/i1?create=true key,value\na,1\nb,2", "", 200, list("PUT /v1/tables/i1/a 3", "DELETE /v1/tables/i1/b"), "GET /v1/tables/i1"},
		{"importTable", nil, "POST /v1/import/i2?create=true key,value\na,1", "", 200, list("DELETE /v1/tables/i2"), "GET /v1/tables"},
		{"removePrefix", list("PUT /v1/tables/k4/p1 1", "PUT /v1/tables/k4/p2 1"), `POST /v1/tables/k4/remove {"prefix":"p"}`, "", 200, list("PUT /v1/tables/k4/p1 2"), "GET /v1/tables/k4"},
		{"removePrefix", list(table("k7"), "PUT /v1/tables/k7/p 1"), `POST /v1/tables/k7/remove {"prefix":"p"}`, "", 200, list("DELETE /v1/tables/k7", table("k7"), "PUT /v1/tables/k7/p 2"), "GET /v1/tables/k7"},
		{"removePrefix", nil, `POST /v1/tables/k8/remove {"prefix":"p"}`, "", 404, list(table("k8"), "PUT /v1/tables/k8/p 1"), "GET /v1/tables/k8"},
		{"putContent", list(content("k6")), "POST /v1/tables/k6 small", "", 201, list("DELETE /v1/tables/k6", content("k6")), "GET /v1/tables/k6"},
		{"putContent", nil, "POST /v1/tables/k6 " + large, "", 201, nil, fmt.Sprintf("GET /v1/tables/k6/%x", sha256.Sum256([]byte(large)))},
		{"putContent", nil, "POST /v1/tables/k6 y" + large, "", 201, list("DELETE /v1/tables/k6", content("k6")), "GET /v1/tables/k6"},
		{"makeNamespace", nil, space("d1"), "", 200, list("DELETE /v1/namespaces/d1"), "GET /v1/namespaces"},
		{"dropNamespace", list(space("d2")), "DELETE /v1/namespaces/d2", "", 204, list(space("d2"), document("d2/a", "new")), "GET /v1/documents/d2"},
		{"postDocument", list(space("d3")), `POST /v1/documents/d3 [{"text":"a"}]`, "", 201, list("DELETE /v1/namespaces/d3"), "GET /v1/namespaces"},
		{"putDocument", list(space("d4")), document("d4/a", "first"), "", 200, list(document("d4/a", "second")), "GET /v1/documents/d4"},
		{"patchDocument", nil, `PATCH /v1/documents/d4/b {"changes":[["+",0,{"text":"a"}]]}`, "", 200, list("DELETE /v1/namespaces/d4", space("d4")), "GET /v1/documents/d4"},
		{"dropDocument", list(document("d4/c", "first")), "DELETE /v1/documents/d4/c", "", 204, list(document("d4/c", "second")), "GET /v1/documents/d4"},
		{"dropDocument", nil, "DELETE /v1/documents/d4/d", "", 404, list(document("d4/d", "second")), "GET /v1/documents/d4"},
		{"pushDocument", list(`PUT /v1/namespaces/p1 {"pager":"custom"}`, lock("pager:p1")), `PUT /v1/pagers/p1/documents/a?timeout=30s&token=$ [{"text":"first"}]`, "", 200,
			list(`PUT /v1/pagers/p1/documents/a?token=$ [{"text":"second"}]`, "DELETE /v1/locks/pager:p1?token=$"), "GET /v1/documents/p1"},
		{"evictDocument", list(lock("pager:p1")), "DELETE /v1/pagers/p1/documents/a?timeout=30s&token=$", "", 204, list(`PUT /v1/pagers/p1/documents/a?token=$ []`), "GET /v1/documents/p1"},
		{"addJob", nil, "PUT /v1/jobs/j1 " + string(fixture.WaitingJob(false)), "", 200, list("DELETE /v1/jobs/j1"), "GET /v1/jobs"},
		{"dropJob", list("PUT /v1/jobs/j2 " + string(fixture.WaitingJob(false))), "DELETE /v1/jobs/j2", "", 204, list("PUT /v1/jobs/j2 " + string(fixture.WaitingJob(true))), "GET /v1/jobs"},
		{"snap", nil, `POST /v1/snapshots {"note":"keyed"}`, "", 201, list("DELETE /v1/snapshots/last"), "GET /v1/snapshots/last"},
		{"dropSnapshot", list(snap, block, snap), "DELETE /v1/snapshots/last", "", 204, nil, "GET /v1/snapshots/last/memory/n2"},
		{"loadSnapshot", list(snap), "POST /v1/snapshots/file $FILE", "", 201, list("DELETE /v1/snapshots/$"), "GET /v1/snapshots/$"},
		{"restoreSnapshot", list(snap), "POST /v1/snapshots/last/restore", "", 200, list(block), blocks},
		{"scheduleSnapshots", nil, `PUT /v1/snapshot-schedule {"every_ms":3600000,"keep":1}`, "", 200, list(`PUT /v1/snapshot-schedule {"every_ms":0,"keep":1}`), "GET /v1/names"},
		{"setMaster", nil, `PUT /v1/master {"node":1}`, "", 200, list("DELETE /v1/master"), "GET /v1/names"},
		{"dropMaster", nil, "DELETE /v1/master", "", 204, list(`PUT /v1/master {"node":1}`), "GET /v1/names"},
		{"writeRegister", nil, `POST /write {"addr":7,"value":"first"}`, "", 200, list(`POST /write {"addr":7,"value":"second"}`), "GET /read/7"},
		{"spreadRegisters", nil, `PUT /v1/register-members {"nodes":[0,1,2]}`, "", 200, nil, "GET /v1/register-members"},
	}
}

// Every keyed route gives one outcome to concurrent attempts at all nodes. It gives the same one later, when what the request
// addressed has changed or gone, and changes nothing then.
func TestRepeatedKeyedRequests(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		a, covered := newKeyedAPI(t), map[string]bool{}
		for i, c := range keyedCases() {
			covered[c.op] = true
			step(t, c.op, func(t *testing.T) { repeatKeyed(t, a, c, fmt.Sprint("key-", i)) })
		}
		for _, op := range web.Operations() {
			if op.Keyed && !covered[op.ID] {
				t.Errorf("%s %s takes a key, but keyedCases has no case for it", op.Method, op.Path)
			}
		}
	})
}

func repeatKeyed(t *testing.T, a *testcluster.API, c keyedCase, key string) {
	made, file := a.Do(t, c.before...), ""
	fill := func(s string) string {
		switch {
		case !strings.Contains(s, "$"):
			return s
		case strings.Contains(s, "$FILE"):
			return strings.Replace(s, "$FILE", file, 1)
		case strings.Contains(s, "/locks/"), strings.Contains(s, "/pagers/"):
			return strings.ReplaceAll(s, "$", fixture.JSONField(t, made, "token"))
		case strings.Contains(s, "/snapshots/"):
			return strings.ReplaceAll(s, "$", fixture.JSONField(t, made, "id"))
		}
		return strings.ReplaceAll(s, "$", fixture.JSONField(t, made, "address"))
	}
	if strings.Contains(c.request, "$FILE") {
		file = a.Do(t, fill("GET /v1/snapshots/$/file"))
		a.Do(t, fill("DELETE /v1/snapshots/$"))
	}
	request, headers := fill(c.request), []string{"Idempotency-Key: " + key}
	if c.header != "" {
		headers = append(headers, c.header)
	}
	answers := make([]*httptest.ResponseRecorder, len(a.Nodes))
	var wg sync.WaitGroup
	for node := range len(a.Nodes) {
		wg.Go(func() { answers[node] = a.Send(node, request, headers...) })
	}
	wg.Wait()
	// Attempts can obstruct each other, and one that overlaps a restore can exceed the time limit of a step. Neither answer
	// is an outcome (docs/retries.md): the client must repeat the request, and that one repetition must give the outcome.
	for node, w := range answers {
		if w.Code == http.StatusServiceUnavailable || w.Code == http.StatusGatewayTimeout {
			answers[node] = a.Send(node, request, headers...)
		}
	}
	first := fixture.Outcome(answers[0])
	for node, w := range answers {
		if w.Code != c.status || fixture.Outcome(w) != first {
			t.Fatalf("node %d answered %d %s; want status %d, and node 0 answered %s", node, w.Code, w.Body, c.status, first)
		}
	}
	for _, request := range c.after {
		a.Do(t, fill(request))
	}
	state := func() string {
		d := testcluster.Must[*message.Directory](t)(a.Nodes[0].Heap().Decided(t.Context()))
		requested := slices.DeleteFunc(slices.Clone(d.Snapshots), func(s message.Snapshot) bool { return s.Scheduled })
		return fmt.Sprint(fixture.Outcome(a.Send(0, fill(c.watch))), requested, string(message.JSON([]any{d.Schedule, d.Master, d.Jobs, d.Tables})))
	}
	before := state()
	for node := range len(a.Nodes) {
		if w := a.Send(node, request, headers...); fixture.Outcome(w) != first {
			t.Errorf("the repetition at node %d answered %d %s; the first outcome was %s", node, w.Code, w.Body, first)
		}
	}
	if after := state(); after != before {
		t.Errorf("repetitions changed the state from\n%.1000s\nto\n%.1000s", before, after)
	}
}

// An attempt that stops right after its commit point leaves a change that the next attempt finishes, and does not make again.
func TestKeyedChangeResumesAfterItsCommitPoint(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newKeyedAPI(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		interrupted := a.Nodes[0].Heap().Idempotent(message.ClientID{1})
		interrupted.SetTrace(func(e client.Event) {
			if m := e.Message; m != nil && m.Op == message.OK && m.Company == 0 && m.Token != 0 {
				cancel()
			}
		})
		if _, err := interrupted.MakeNamespace(ctx, "sealed", message.Pager{Kind: "readonly"}); err == nil {
			t.Fatal("the first attempt was not interrupted")
		}
		first := testcluster.Must[[]message.Table](t)(a.Nodes[1].Heap().Namespaces(t.Context()))
		got := testcluster.Must[message.Table](t)(a.Nodes[1].Heap().Idempotent(message.ClientID{1}).MakeNamespace(t.Context(), "sealed", message.Pager{Kind: "readonly"}))
		if len(first) != 1 || got.ID != first[0].ID {
			t.Errorf("the repetition returned %+v after the first attempt had made %+v", got, first)
		}
	})
}

// A transaction that waits for a prepared one has no outcome yet. Once it has committed, a repetition replays a few attempts,
// however long it waited.
func TestKeyedTransactionThatWaited(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a, ctx := newKeyedAPI(t), t.Context()
		heap := a.Nodes[0].Heap()
		word := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 8)).Address
		blocker := func(op message.Op, items []byte) {
			m := message.New(op)
			m.Address, m.Txn, m.Data = word, message.Txn{Client: message.ClientID{1}, Seq: 1}, items
			if op == message.PREPARE {
				m.Value = message.MaxCompany // a home that does not exist cannot abort it
			}
			testcluster.Must[*message.Message](t)(heap.RPC.AtAddress(ctx, m))
		}
		blocker(message.PREPARE, message.AppendItem(nil, &message.Item{Kind: message.AddWord, Address: word, Value: 10}))
		add := client.Transaction{Do: []client.TxChange{{Kind: client.TxAdd, Address: word, Delta: 1}}}
		short, cancel := context.WithTimeout(ctx, time.Second)
		_, _, err := heap.Idempotent(message.ClientID{2}).Transact(short, add)
		if cancel(); message.CodeOf(err) != message.Timeout && message.CodeOf(err) != message.Unavailable {
			t.Errorf("a transaction that may still commit failed with %v (%s)", err, message.CodeOf(err))
		}
		blocker(message.COMMITPREPARED, nil)
		for _, n := range a.Nodes {
			var mu sync.Mutex
			attempts, keyed := map[message.ClientID]bool{}, n.Heap().Idempotent(message.ClientID{2})
			keyed.SetTrace(func(e client.Event) {
				mu.Lock()
				defer mu.Unlock()
				if e.Message != nil && e.Message.Op == message.CHANGE {
					attempts[e.Message.Client] = true
				}
			})
			if _, _, err := keyed.Transact(ctx, add); err != nil || len(attempts) > 2 {
				t.Errorf("a repetition made %d attempts and ended with %v", len(attempts), err)
			}
		}
		if sum := testcluster.Must[uint64](t)(heap.FetchAdd(ctx, word, 0)); sum != 11 {
			t.Errorf("the sum is %d, want 11", sum)
		}
	})
}

// Contended transactions retry many times. Each commits once, and its repetitions say so.
func TestContendedKeyedTransactions(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newKeyedAPI(t)
		word := fixture.JSONField(t, a.Do(t, `PUT /v1/tables/t {"keys":"text","type":"int"}`, `POST /v1/malloc {"size":8}`), "address")
		do := fmt.Sprintf(`{"add":{"address":%q,"delta":1}}`, word)
		for key := range 8 {
			do += fmt.Sprintf(`,{"put":{"table":"t","key":"%d","value":1}}`, key)
		}
		request := `POST /v1/transactions {"do":[` + do + `]}`
		const keys = 8
		var wg sync.WaitGroup
		var outcomes [keys]atomic.Pointer[string]
		for i := range 2 * keys {
			wg.Go(func() {
				for _, node := range []int{i % 3, (i + 1) % 3} {
					w := a.Send(node, request, fmt.Sprint("Idempotency-Key: ", i/2))
					got := fixture.Outcome(w)
					if outcomes[i/2].CompareAndSwap(nil, &got); w.Code != http.StatusOK || *outcomes[i/2].Load() != got {
						t.Errorf("key %d: %d %s after %s", i/2, w.Code, w.Body, *outcomes[i/2].Load())
					}
				}
			})
		}
		wg.Wait()
		if got := a.Do(t, "GET /v1/memory/"+word); got[0] != keys {
			t.Errorf("%d transactions added %d", keys, got[0])
		}
	})
}

// A transaction that only checks reports the check that failed.
func TestTransactionThatOnlyChecks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := newKeyedAPI(t)
		word := fixture.JSONField(t, a.Do(t, `POST /v1/malloc {"size":8}`), "address")
		w := a.Send(1, fmt.Sprintf(`POST /v1/transactions {"if":[{"address":%q,"word":0},{"address":%[1]q,"word":1}]}`, word))
		if w.Code != http.StatusPreconditionFailed || !strings.Contains(w.Body.String(), "if[1]") {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}

// A Heap from Idempotent makes every change that it is asked for, and keeps consecutive changes apart.
func TestIdempotentHeapAcceptsEveryChange(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a, ctx := newKeyedAPI(t), t.Context()
		k := a.Nodes[0].Heap().Idempotent(message.ClientID{1})
		table := message.Table{Name: "t", Key: "text", Types: []json.RawMessage{json.RawMessage(`"int"`)}}
		if err := k.Name(ctx, "block", testcluster.Must[message.Allocation](t)(k.Malloc(ctx, 8)).Address); err != nil {
			t.Fatal(err)
		}
		testcluster.Must[message.Table](t)(k.MakeTable(ctx, table))
		for _, key := range []string{"a", "b"} {
			testcluster.Must[client.TableRow](t)(k.TableLoad(ctx, "t", key, strings.NewReader("1"), client.AnyVersion))
			testcluster.Must[message.Tag](t)(k.WriteRegister(ctx, 1, []byte(key)))
		}
		a.Do(t, "GET /v1/tables/t/a", "GET /v1/tables/t/b", "GET /v1/memory/block")
		snapshot := testcluster.Must[client.CreatedSnapshot](t)(k.Snap(ctx, ""))
		if err := errors.Join(k.DropSnapshot(ctx, snapshot.ID), k.DropTable(ctx, "t"), k.Unname(ctx, "block"), k.ClearMaster(ctx)); err != nil {
			t.Error(err)
		}
		if d := testcluster.Must[*message.Directory](t)(k.Decided(ctx)); len(d.Snapshots)+len(d.Tables)+len(d.Names) != 0 {
			t.Errorf("left are %v, %v and %v", d.Snapshots, d.Tables, d.Names)
		}
	})
}

// The first attempt has begun the drop, and another client finishes it and creates the table again.
func TestRetriedDropSparesTheNextTable(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		ctx, c := startNode(t, 1)
		h := c.Dial(0)
		makeTable(ctx, t, h, "t")
		interrupted, cancel := context.WithCancel(ctx)
		defer cancel()
		first := h.Idempotent(message.ClientID{1})
		first.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.CHANGE { // it sets the marker
				cancel()
			}
		})
		if err := first.DropTable(interrupted, "t"); message.CodeOf(err) != message.Canceled {
			t.Fatalf("the first attempt: %v, want canceled", err)
		}
		check(t, h.DropTable(ctx, "t"))
		makeTable(ctx, t, h, "t")
		if err := h.Idempotent(message.ClientID{1}).DropTable(ctx, "t"); err != nil {
			t.Errorf("the retry: %v, want success, because the first attempt took effect", err)
		}
		check(t, tableStore(h.Heap, "t").put(ctx, "k"))
	})
}
