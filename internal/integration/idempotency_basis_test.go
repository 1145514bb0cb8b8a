package integration_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

const basisHeader = "Idempotency-Basis"

// basisCluster has the table t, with text keys and integer values.
type basisCluster struct {
	*testcluster.API
	t     *testing.T
	admin *client.Conn
}

func startBasisCluster(t *testing.T, nodes int, options ...testcluster.Option) basisCluster {
	c := basisCluster{API: testcluster.NewAPI(t, nodes, options...), t: t}
	c.admin = c.Dial(0)
	makeTable(t.Context(), t, c.admin, "t")
	return c
}

// keyedRequest is an HTTP request whose attempts state their age.
type keyedRequest struct {
	c       basisCluster
	text    string
	headers []string
	first   time.Time
}

// keyed returns a request with a new key. An empty basis omits that header, which is optional.
func (c basisCluster) keyed(basis, text string, headers ...string) *keyedRequest {
	headers = append(headers, "Idempotency-Key: "+rand.Text())
	if basis != "" {
		headers = append(headers, basisHeader+": "+basis)
	}
	return &keyedRequest{c: c, text: text, headers: headers}
}

// send makes an attempt at a node.
func (q *keyedRequest) send(node int) *httptest.ResponseRecorder {
	age := time.Since(q.first) + time.Millisecond
	if q.first.IsZero() {
		q.first = time.Now()
		age = 0
	}
	return q.c.Send(node, q.text, append(q.headers, fmt.Sprintf("Idempotency-Age: %.3f", age.Seconds()))...)
}

// basis returns a basis with the table t, which also serves for locks.
func (c basisCluster) basis() string {
	c.t.Helper()
	w := c.keyed("none", "PUT /v1/tables/t/other 0").send(0)
	if w.Header().Get(basisHeader) == "" {
		c.t.Fatalf("a put returned %s without a basis", fixture.Outcome(w))
	}
	return w.Header().Get(basisHeader)
}

// contents describes the keys of t with their versions, and the locks with their tokens.
func (c basisCluster) contents() string {
	c.t.Helper()
	text := fixture.Outcome(c.Send(0, "GET /v1/tables/t?values=true&timeout=30s"))
	locks, _, err := c.admin.Locks(c.t.Context(), "", 0)
	check(c.t, err)
	for _, l := range locks {
		text += fmt.Sprintf(" %s=%d", l.Name, l.Token)
	}
	return text
}

// entries returns the operations that node 0 sends to a log for keyed requests while f runs.
func (c basisCluster) entries(f func()) string {
	var mu sync.Mutex
	var ops []string
	c.Heap().SetTrace(func(e client.Event) {
		if m := e.Message; m != nil && m.Op.Logged() && m.Attempt.Key != 0 {
			mu.Lock()
			defer mu.Unlock()
			ops = append(ops, m.Op.String())
		}
	})
	f()
	c.Heap().SetTrace(nil)
	mu.Lock()
	defer mu.Unlock()
	return strings.Join(ops, " ")
}

// delayLinks gives every link between nodes a delay in each direction.
func (c basisCluster) delayLinks(d time.Duration) {
	for id, n := range c.Nodes {
		links := map[message.NodeID]faults.Link{}
		for other := range c.Nodes {
			if other != id {
				links[other] = faults.Link{Delay: d}
			}
		}
		n.SetFaults(faults.View{Links: links})
	}
}

func (c basisCluster) drop() { check(c.t, c.admin.DropTable(c.t.Context(), "t")) }

func (c basisCluster) recreate() {
	c.drop()
	makeTable(c.t.Context(), c.t, c.admin, "t")
}

// restore restores a snapshot of the present state, which keeps every change but discards the companies' stored replies.
func (c basisCluster) restore() {
	ok(c.admin.Restore(c.t.Context(), ok(c.admin.Snap(c.t.Context(), ""))(c.t).ID))(c.t)
}

func (c basisCluster) moveTo(company message.CompanyID) {
	slots := ok(c.admin.Decided(c.t.Context()))(c.t).Table("t").SlotCount()
	all := make([]int, slots)
	for i := range all {
		all[i] = i
	}
	check(c.t, c.admin.MoveSlots(c.t.Context(), "t", all, company))
}

func TestRoundTripsOfKeyedRequests(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const trip = 20 * time.Millisecond
		c := startBasisCluster(t, 3)
		c.moveTo(2) // the basis must lead straight to a key that has moved
		ok(c.admin.LeadAll(t.Context(), 0))(t)
		basis := c.basis()
		c.delayLinks(trip / 2)
		time.Sleep(time.Second)

		// expect sends a request to the leader, and returns the body of the response.
		expect := func(basis, request, wantEntries string) string {
			t.Helper()
			var w *httptest.ResponseRecorder
			began := time.Now()
			entries := c.entries(func() { w = c.keyed(basis, request).send(0) })
			trips := int(time.Since(began).Round(trip) / trip)
			wantTrips := len(strings.Fields(wantEntries))
			if w.Code >= http.StatusBadRequest || entries != wantEntries || trips != wantTrips {
				t.Errorf("%s returned %s after %d round trips with the log entries %q, want %d with %q",
					request, fixture.Outcome(w), trips, entries, wantTrips, wantEntries)
			}
			return w.Body.String()
		}
		transaction := func() string {
			version := ok(c.admin.TableGet(t.Context(), "t", "a"))(t).Version
			return fmt.Sprintf(`POST /v1/transactions {"if":[{"table":"t","key":"a","version":"%d"}],`+
				`"do":[{"put":{"table":"t","key":"a","value":2}}]}`, version)
		}

		expect(basis, "PUT /v1/tables/t/a 1", "CHANGE")
		expect(basis, "POST /v1/tables/t/a/increment", "CHANGE")
		expect(basis, `PUT /v1/tables/t/a/ttl {"ttl":"1h"}`, "CHANGE")
		expect(basis, "DELETE /v1/tables/t/a/ttl", "CHANGE")
		expect(basis, transaction(), "CHANGE")
		expect(basis, "DELETE /v1/tables/t/a", "CHANGE")
		token := fixture.JSONField(t, expect(basis, "POST /v1/locks/l", "CHANGE"), "token")
		expect("", "DELETE /v1/locks/l?token="+token, "CHANGE")
		expect(basis, `POST /v1/locks/l {"wait":"1s"}`, "CHANGE")

		// Without a basis, the directory stores the lookups.
		expect("", "PUT /v1/tables/t/a 1", "RECORD CHANGE")
		expect("", transaction(), "RECORD CHANGE")
		expect("", "POST /v1/locks/m", "RECORD CHANGE RECORD")
	})
}

// everyKeyedRequest returns requests of each kind that takes a basis, some of which will be refused. There are several keys of
// each kind, because a key that stays in its company would have its retry recognized by chance.
func (c basisCluster) everyKeyedRequest(basis string) (all []*keyedRequest) {
	for i := range 4 {
		path := fmt.Sprint("/v1/tables/t/", i)
		increment := fmt.Sprintf(`{"increment":{"table":"t","key":"%dtx"}}`, i)
		c.Do(c.t, "PUT "+path+"old 1")
		all = append(all,
			c.keyed(basis, "PUT "+path+"put 1"),
			c.keyed(basis, "PUT "+path+"new 1", "If-None-Match: *"),
			c.keyed(basis, "PUT "+path+"put 2", "If-None-Match: *"),
			c.keyed(basis, "POST "+path+"count/increment"),
			c.keyed(basis, "DELETE "+path+"put/ttl"),
			c.keyed(basis, "DELETE "+path+"old"),
			c.keyed(basis, "DELETE "+path+"absent"),
			c.keyed(basis, `POST /v1/transactions {"do":[`+increment+`]}`),
			c.keyed(basis, `POST /v1/transactions {"do":[`+increment+`,{"put":{"table":"t","key":"shared","value":1}}]}`))
	}
	return append(all,
		c.keyed(basis, `POST /v1/locks/l {"ttl":"1h"}`),
		c.keyed(basis, `POST /v1/locks/l {"ttl":"1h"}`))
}

// Whatever happens between two attempts, the second changes nothing. It has the first one's outcome, unless the stored replies are
// gone. All of that holds with a basis and without one.
func TestRetryAfterTheBasisHasChanged(t *testing.T) {
	slow.Thorough(t)
	events := map[string]func(basisCluster){
		"nothing":     func(basisCluster) {},
		"drop":        basisCluster.drop,
		"re-creation": basisCluster.recreate,
		"move":        func(c basisCluster) { c.moveTo(3) },
		"restore":     basisCluster.restore,
		"new type":    func(c basisCluster) { c.Do(c.t, `PUT /v1/tables/t {"keys":"text","type":"int?"}`) },
		"move, re-creation with other keys": func(c basisCluster) {
			c.moveTo(1)
			c.drop()
			c.Do(c.t, `PUT /v1/tables/t {"keys":"bytes","type":"any"}`)
		},
	}
	for name, event := range events {
		for _, sender := range []string{"no basis", "basis", "basis from before a move"} {
			t.Run(name+"/"+sender, func(t *testing.T) {
				testcluster.Run(t, func(t *testing.T) { retryAfter(startBasisCluster(t, 3), sender, name == "restore", event) })
			})
		}
	}
}

func retryAfter(c basisCluster, sender string, losesReplies bool, event func(basisCluster)) {
	basis := ""
	if sender != "no basis" {
		basis = c.basis()
	}
	if sender == "basis from before a move" {
		c.moveTo(2)
	}
	requests := c.everyKeyedRequest(basis)
	var firsts []*httptest.ResponseRecorder
	for _, q := range requests {
		firsts = append(firsts, q.send(0))
	}

	check(c.t, c.admin.ReleaseLock(c.t.Context(), "l", ok(c.admin.GetLock(c.t.Context(), "l"))(c.t).Token))
	event(c)
	before := c.contents()
	for i, q := range requests {
		want := fixture.Outcome(firsts[i])
		storedInDirectory := basis == "" && strings.Contains(q.text, "/locks/")
		if losesReplies && !storedInDirectory {
			want = "409 too_old"
		}
		w := q.send(1)
		if got := fixture.Outcome(w); got != want {
			c.t.Errorf("the retry of %s returned %s, want %s", q.text, got, want)
		}
		if q.advice(w) != "" && firsts[i].Code < http.StatusBadRequest {
			c.t.Errorf("the retry of %s is told to start again, although the request was applied", q.text)
		}
	}
	if after := c.contents(); after != before {
		c.t.Errorf("the retries have changed the data from\n%s to\n%s", before, after)
	}
}

// Some requests read before they send their change. A retry must not take a failure of that read for a stored refusal.
func TestRetryWhoseReadFails(t *testing.T) {
	requests := map[string]func(basisCluster) *keyedRequest{
		"precondition": func(c basisCluster) *keyedRequest {
			return c.keyed(c.basis(), "PUT /v1/tables/t/a 1", `If-None-Match: "7"`)
		},
		"precondition of a TTL": func(c basisCluster) *keyedRequest {
			c.Do(c.t, "PUT /v1/tables/t/1 1")
			return c.keyed(c.basis(), `PUT /v1/tables/t/1/ttl {"ttl":"1h"}`, `If-None-Match: "1"`)
		},
		"content": func(c basisCluster) *keyedRequest {
			return c.keyed(c.basis(), `POST /v1/transactions {"do":[{"increment":{"table":"t","key":"1"}},`+
				`{"put":{"table":"files","key":"","value":"x"}}]}`)
		},
	}
	for name, request := range requests {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := startBasisCluster(t, 3)
				const files = `PUT /v1/tables/files {"keys":"content","type":"text"}`
				c.Do(t, files)
				q := request(c)
				first := q.send(0)
				c.drop()
				c.Do(t, "DELETE /v1/tables/files", files, `PUT /v1/tables/t {"keys":"int","type":"int"}`)

				w := q.send(1)
				if first.Code >= http.StatusBadRequest || w.Code != first.Code || q.advice(w) != "" {
					t.Errorf("the request returned %s, and its retry %s with the advice %q; want success twice", first.Body, w.Body, q.advice(w))
				}
			})
		})
	}
}

// A request whose basis has long been out of date must neither act on the old table nor fail for good.
func TestNewRequestWithAnOutdatedBasis(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c := startBasisCluster(t, 3)
		expectOutdated := func(q *keyedRequest) {
			t.Helper()
			before := c.contents()
			w := q.send(1)
			if w.Code < http.StatusBadRequest || q.advice(w) != "outdated" || c.contents() != before {
				t.Errorf("%s returned %s with the basis %q, want a failure that changes nothing, with \"outdated\"",
					q.text, fixture.Outcome(w), w.Header().Get(basisHeader))
			}
		}

		basis := c.basis()
		c.recreate()
		c.Do(t, "PUT /v1/tables/t/a 1")
		for _, q := range c.everyKeyedRequest(basis) {
			if !strings.Contains(q.text, "/locks/") {
				expectOutdated(q)
			}
		}
		// The key is absent only from the old table.
		expectOutdated(c.keyed(basis, `POST /v1/transactions {"if":[{"table":"t","key":"a","version":"0"}],"do":[{"malloc":{"size":8}}]}`))
		// The refusal is stored, so it also holds for an attempt that is not the first.
		retried := c.keyed(basis, "PUT /v1/tables/t/a 2")
		expectOutdated(retried)
		expectOutdated(retried)

		basis = c.basis()
		c.Do(t, `PUT /v1/tables/t {"keys":"text","type":"int?"}`)
		expectOutdated(c.keyed(basis, "PUT /v1/tables/t/a null"))

		basis = c.basis()
		c.restore()
		time.Sleep(time.Millisecond)
		for _, q := range c.everyKeyedRequest(basis) {
			expectOutdated(q)
		}

		// An old slot map only costs a redirect, and an ordinary refusal is not blamed on it.
		basis = c.basis()
		c.moveTo(3)
		for request, want := range map[string]int{"PUT /v1/tables/t/a 3": http.StatusOK, "DELETE /v1/tables/t/b": http.StatusNotFound} {
			w := c.keyed(basis, request).send(0)
			if got := w.Header().Get(basisHeader); w.Code != want || got != c.basis() {
				t.Errorf("after a move, %s returned %d with the basis %q, want %d with the current one", request, w.Code, got, want)
			}
		}
	})
}

// An acquisition that has to wait sends several requests, so the directory must store its outcome despite the basis.
func TestContendedLockWithABasis(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startBasisCluster(t, 3)
		ok(c.admin.AcquireLock(t.Context(), "l", client.LockOptions{TTL: 3 * time.Second}))(t)
		q := c.keyed(c.basis(), `POST /v1/locks/l {"ttl":"1s","wait":"10s"}`)
		first := q.send(0)
		c.Wait("the expiry", func() bool { return c.Send(0, "GET /v1/locks/l").Code == http.StatusNotFound })

		var retry string
		entries := c.entries(func() { retry = fixture.Outcome(q.send(0)) })
		if first.Code != http.StatusOK || retry != fixture.Outcome(first) || entries != "RECORD" {
			t.Errorf("the acquisition returned %s, and its retry %s with the entries %q; want the same success from one RECORD",
				fixture.Outcome(first), retry, entries)
		}
	})
}

// The result of a put into a content-addressed table depends on a read, so the directory must store it even for one company.
func TestRetryOfATransactionThatStoresContent(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startBasisCluster(t, 1)
		c.Do(t, `PUT /v1/tables/files {"keys":"content","type":"text"}`)
		q := c.keyed(c.basis(), `POST /v1/transactions {"do":[{"put":{"table":"files","key":"","value":"x"}}]}`)
		first := q.send(0)
		if retry := fixture.Outcome(q.send(0)); first.Code != http.StatusOK || retry != fixture.Outcome(first) {
			t.Errorf("the transaction returned %s, and its retry %s; want the same success", fixture.Outcome(first), retry)
		}
	})
}

// A client whose directory still lists a dropped table must not take that table's emptiness for the state of the new one.
func TestCheckOfAnAbsentKeyInARecreatedTable(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startBasisCluster(t, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		outdated := c.Dial(0)
		c.recreate()
		c.Do(t, "PUT /v1/tables/t/a 1")

		_, _, err := outdated.Transact(ctx, client.Transaction{If: []client.TxCheck{{Table: "t", Key: "a", Version: client.NoVersion}}})
		if message.CodeOf(err) != message.Conflict {
			t.Errorf("Transact = %v, want a conflict", err)
		}
	})
}

func TestInvalidBasisHeaders(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startBasisCluster(t, 1)
		const put = "PUT /v1/tables/t/a 1"
		for name, w := range map[string]*httptest.ResponseRecorder{
			"a malformed basis":      c.keyed("outdated", put).send(0),
			"a route without one":    c.keyed("none", `POST /v1/malloc {"size":8}`).send(0),
			"a basis without a key":  c.Send(0, put, basisHeader+": none"),
			"a basis without an age": c.Send(0, put, basisHeader+": none", "Idempotency-Key: k"),
		} {
			if got := fixture.Outcome(w); got != "400 invalid_argument" {
				t.Errorf("%s: got %s, want 400 invalid_argument", name, got)
			}
		}
	})
}
