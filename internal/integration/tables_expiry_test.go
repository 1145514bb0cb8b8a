package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// expiryCluster lets tests move the nodes' clocks instead of waiting.
type expiryCluster struct {
	*testcluster.API
	ctx context.Context
}

// setClocks makes the clocks of all nodes run ahead by skew.
func (c expiryCluster) setClocks(skew time.Duration) {
	for _, n := range c.Nodes {
		n.SetFaults(faults.View{Clock: skew})
	}
}

// table creates a table of integers.
func (c expiryCluster) table(t *testing.T, name string) *client.Table[string, int] {
	c.Do(t, "PUT /v1/tables/"+name+` {"keys":"text","type":"int"}`)
	return client.TableOf[string, int](c.Heap(), name)
}

// wantLeft checks the time left of a key that was set a moment ago. 0 means that it has no deadline.
func (c expiryCluster) wantLeft(t *testing.T, table, key string, want time.Duration) {
	t.Helper()
	w := c.Send(0, "GET /v1/tables/"+table+"/"+key)
	ms, _ := strconv.Atoi(w.Header().Get("Ms-Left"))
	if left := time.Duration(ms) * time.Millisecond; w.Code != http.StatusOK || left > want || left < want-10*time.Minute {
		t.Errorf("%s/%s: status %d with %s left, want %s", table, key, w.Code, left, want)
	}
}

func (c expiryCluster) wantGone(t *testing.T, table, key string) {
	t.Helper()
	if w := c.Send(0, "GET /v1/tables/"+table+"/"+key); w.Code != http.StatusNotFound {
		t.Errorf("%s/%s: %d %s", table, key, w.Code, w.Body)
	}
}

func TestExpiry(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for name, test := range map[string]func(expiryCluster, *testing.T){
		"timer": expiryCluster.testTimer, "reads and conditions": expiryCluster.testReads, "refusals": expiryCluster.testRefusals,
		"transactions": expiryCluster.testTransactions, "listing": expiryCluster.testListing, "snapshots": expiryCluster.testSnapshots,
		"elections and restarts": expiryCluster.testRestarts,
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			test(expiryCluster{testcluster.NewAPI(t, 3, testcluster.Companies(2)), testContext(t)}, t)
		})
	}
}

// A key goes without being read, and frees its memory on every replica.
func (c expiryCluster) testTimer(t *testing.T) {
	c.table(t, "timer")
	c.Do(t, "PUT /v1/tables/timer/a?timeout=30s&ttl=300ms 1")
	testcluster.Must[client.TableRow](t)(c.Heap().TablePutTTL(c.ctx, "timer", "b", []byte("2"), client.NoVersion, time.Millisecond))
	c.Wait("the keys to expire", func() bool {
		used := uint64(0)
		for _, n := range c.Nodes {
			for _, r := range n.Status().Replicas {
				used += r.Used
			}
		}
		return used == 0
	})
}

func (c expiryCluster) testReads(t *testing.T) {
	sessions := c.table(t, "sessions")
	if got := c.Do(t, "PUT /v1/tables/sessions/alice?timeout=30s&ttl=1h 1"); !strings.Contains(got, `"ms_left":3600000`) {
		t.Error(got)
	}
	version := testcluster.Must[uint64](t)(sessions.PutIfTTL(c.ctx, "bob", 2, client.NoVersion, time.Hour))
	c.Do(t, "PUT /v1/tables/sessions/carol?timeout=30s&ttl=1h 3", "PUT /v1/tables/sessions/carol 4", "PUT /v1/tables/sessions/dave?timeout=30s&ttl=1h 5")
	c.wantLeft(t, "sessions", "alice", time.Hour)
	c.wantLeft(t, "sessions", "carol", 0)
	if left, err := sessions.TTL(c.ctx, "bob"); err != nil || left > time.Hour || left < 50*time.Minute {
		t.Errorf("bob has %s left: %v", left, err)
	}

	c.setClocks(2 * time.Hour)
	if _, err := sessions.PutIf(c.ctx, "bob", 6, version); message.CodeOf(err) != message.Conflict {
		t.Errorf("a condition held on an overdue key: %v", err)
	}
	if _, err := sessions.PutIf(c.ctx, "dave", 7, client.NoVersion); err != nil {
		t.Errorf("an overdue key is in the way: %v", err)
	}
	c.wantGone(t, "sessions", "alice")

	c.setClocks(-time.Hour) // what was seen to be gone stays gone
	c.wantGone(t, "sessions", "alice")
	c.wantGone(t, "sessions", "bob")
	c.wantLeft(t, "sessions", "carol", 0)
	c.wantLeft(t, "sessions", "dave", 0)
}

func (c expiryCluster) testRefusals(t *testing.T) {
	refused := c.table(t, "refused")
	c.Do(t, `PUT /v1/tables/blobs {"keys":"content","type":"bytes"}`)
	requests := map[string]string{
		"PUT /v1/tables/blobs/" + strings.Repeat("0", 64) + "?timeout=30s&ttl=1h x":                 "content-addressed",
		`POST /v1/transactions {"do":[{"put":{"table":"refused","key":"a","value":1,"ttl":"0s"}}]}`: "invalid TTL",
		`POST /v1/transactions {"do":[{"put":{"table":"refused","key":"a","value":1,"ttl":30}}]}`:   "ttl",
	}
	for _, ttl := range []string{"", "0", "-5s", "30", "9999d"} {
		requests["PUT /v1/tables/refused/a?ttl="+ttl+" 1"] = "ttl"
	}
	for request, want := range requests {
		if w := c.Send(0, request); w.Code != http.StatusBadRequest || !strings.Contains(strings.ToLower(w.Body.String()), strings.ToLower(want)) {
			t.Errorf("%s: %d %s", request, w.Code, w.Body)
		}
	}
	for _, ttl := range []time.Duration{0, -time.Second, message.MaxTTL + 1} {
		if err := refused.PutTTL(c.ctx, "a", 1, ttl); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("TTL %s: %v", ttl, err)
		}
	}
	c.wantGone(t, "refused", "a")
}

func (c expiryCluster) testTransactions(t *testing.T) {
	carts := c.table(t, "carts")
	var puts []string
	for i := range 24 { // in both companies
		puts = append(puts, fmt.Sprintf(`{"put":{"table":"carts","key":"k%d","value":1,"ttl":"1h"}}`, i))
	}
	c.Do(t, `POST /v1/transactions {"do":[`+strings.Join(puts, ",")+`]}`)
	for i := range puts {
		c.wantLeft(t, "carts", fmt.Sprint("k", i), time.Hour)
	}
	// A key that expires between the read and the commit is a conflict, so the function runs again.
	attempts := 0
	err := c.Heap().Atomically(c.ctx, func(tx *client.Tx) error {
		attempts++
		if _, err := carts.Get(tx, "k0"); err != nil {
			return err
		}
		if err := carts.PutTTL(tx, "order", 1, time.Minute); err != nil {
			return err
		}
		if left, err := carts.TTL(tx, "order"); err != nil || left != time.Minute {
			t.Errorf("the transaction's own key has %s left: %v", left, err)
		}
		c.setClocks(2 * time.Hour)
		return nil
	})
	if message.CodeOf(err) != message.Missing || attempts < 2 {
		t.Errorf("got %v after %d attempts", err, attempts)
	}
	c.wantGone(t, "carts", "order")
}

// More keys are overdue than one round removes, and a listing shows none of them.
func (c expiryCluster) testListing(t *testing.T) {
	c.table(t, "many")
	c.Do(t, "PUT /v1/tables/many/stays 1")
	for round := range 5 {
		var list client.Transaction
		for i := range 1000 {
			list.Do = append(list.Do, client.TxChange{Kind: client.TxPut, Table: "many", Key: fmt.Sprint("k", round, "-", i), Data: []byte("1"), TTL: time.Hour})
		}
		if _, _, err := c.Heap().Transact(c.ctx, list); err != nil {
			t.Fatal(err)
		}
	}
	c.setClocks(2 * time.Hour)
	if rows, _, err := c.Heap().TableList(c.ctx, "many", "", 100); err != nil || len(rows) != 1 || rows[0].Key != "stays" {
		t.Errorf("%d rows: %v", len(rows), err)
	}
}

// A snapshot shows the time left when it was taken. A restore keeps the deadlines, so it revives no expired key.
func (c expiryCluster) testSnapshots(t *testing.T) {
	saved := c.table(t, "saved")
	c.Do(t, "PUT /v1/tables/saved/short?timeout=30s&ttl=1h 1", "PUT /v1/tables/saved/long?timeout=30s&ttl=5h 2")
	s := testcluster.Must[client.CreatedSnapshot](t)(c.Heap().Snap(c.ctx, ""))
	c.setClocks(2 * time.Hour)
	c.wantGone(t, "saved", "short")
	then := client.WithPast(c.ctx, testcluster.Must[*client.Past](t)(c.Heap().Past(c.ctx, s.ID)))
	if left, err := saved.TTL(then, "short"); err != nil || left > time.Hour+time.Minute || left < 50*time.Minute {
		t.Errorf("in the snapshot, the key has %s left: %v", left, err)
	}
	if _, err := c.Heap().Restore(c.ctx, s.ID); err != nil {
		t.Fatal(err)
	}
	c.wantGone(t, "saved", "short")
	c.wantLeft(t, "saved", "long", 3*time.Hour)
}

func (c expiryCluster) testRestarts(t *testing.T) {
	c.table(t, "kept")
	c.setClocks(-2 * time.Hour) // so the keys are set two hours ago
	c.Do(t, "PUT /v1/tables/kept/short?timeout=30s&ttl=1h 1", "PUT /v1/tables/kept/long?timeout=30s&ttl=5h 2")
	company := testcluster.Must[message.CompanyID](t)(c.Heap().TablePlace(c.ctx, "kept", "long"))
	for id := range message.NodeID(2) {
		if err := c.Heap().Lead(c.ctx, company, id); err != nil {
			t.Fatal(err)
		}
		c.wantLeft(t, "kept", "long", 5*time.Hour)
	}
	for id := range message.NodeID(3) {
		c.Stop(id)
	}
	for id := range message.NodeID(3) {
		c.StartOn(id, c.Listen())
	}
	c.Announce()
	for _, n := range c.Nodes {
		c.Ready(n)
	}
	c.wantGone(t, "kept", "short")
	c.wantLeft(t, "kept", "long", 3*time.Hour)
}

// BenchmarkMassExpiry measures how long 100,000 keys of one company take to go after a shared deadline, and the slowest of the
// puts that continue meanwhile.
func BenchmarkMassExpiry(b *testing.B) {
	const keys, perTransaction = 100_000, 1000
	ctx := b.Context()
	c := expiryCluster{testcluster.NewAPI(b, 3, testcluster.Companies(1)), ctx}
	c.Do(b, `PUT /v1/tables/mass {"keys":"text","type":"int"}`, `PUT /v1/tables/other {"keys":"text","type":"int"}`)
	heap := c.Heap()
	var took, slowest time.Duration
	puts := 0
	for b.Loop() {
		c.setClocks(0)
		for first := 0; first < keys; first += perTransaction {
			var list client.Transaction
			for i := range perTransaction {
				list.Do = append(list.Do, client.TxChange{Kind: client.TxPut, Table: "mass", Key: fmt.Sprint("session-", first+i), Data: []byte("1"), TTL: time.Hour})
			}
			if _, _, err := heap.Transact(ctx, list); err != nil {
				b.Fatal(err)
			}
		}
		begin, gone := time.Now(), make(chan error, 1)
		c.setClocks(2 * time.Hour)
		go func() { // a listing waits for every overdue key in its range
			_, _, err := heap.TableList(ctx, "mass", "", 1)
			gone <- err
		}()
		for len(gone) == 0 {
			start := time.Now()
			testcluster.Must[client.TableRow](b)(heap.TablePut(ctx, "other", "k", []byte("1"), client.AnyVersion))
			slowest, puts = max(slowest, time.Since(start)), puts+1
		}
		took += time.Since(begin)
		if err := <-gone; err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(took.Milliseconds())/float64(b.N), "ms-to-expire")
	b.ReportMetric(float64(slowest.Milliseconds()), "ms-slowest-put")
	b.ReportMetric(float64(puts)/float64(b.N), "puts-meanwhile")
}
