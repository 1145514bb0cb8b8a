package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/repl"
)

func TestKeyUpdates(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for name, test := range map[string]func(expiryCluster, *testing.T){
		"increments": expiryCluster.testIncrements, "types": expiryCluster.testCounterTypes, "renewals": expiryCluster.testRenewals,
		"transactions": expiryCluster.testUpdatesInTransactions, "watches": expiryCluster.testWatchedUpdates, "ranges": expiryCluster.testRanges,
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			test(expiryCluster{testcluster.NewAPI(t, 3, testcluster.Companies(2)), testContext(t)}, t)
		})
	}
}

// wantResponse sends a request, and checks its status and a part of its body.
func (c expiryCluster) wantResponse(t *testing.T, request string, status int, part string, headers ...string) {
	t.Helper()
	if w := c.Send(0, request, headers...); w.Code != status || !strings.Contains(w.Body.String(), part) {
		t.Errorf("%s: got %d %s, want %d with %q", request, w.Code, w.Body, status, part)
	}
}

// Each sum is returned once, although every node dies in turn.
func (c expiryCluster) testIncrements(t *testing.T) {
	c.table(t, "hits")
	var wg sync.WaitGroup
	var stop atomic.Bool
	sums := make([][]int64, 6)
	for i := range sums {
		hits := client.TableOf[string, int](c.Dial(message.NodeID(i%3)).Heap, "hits")
		wg.Go(func() {
			for ; !stop.Load(); time.Sleep(50 * time.Millisecond) {
				sum, err := hits.Increment(c.ctx, "n", 1, time.Hour)
				if sums[i] = append(sums[i], sum); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for id := range message.NodeID(3) {
		time.Sleep(200 * time.Millisecond)
		c.Kill(id)
		time.Sleep(2 * time.Second)
		c.Ready(c.Restart(id))
	}
	stop.Store(true)
	wg.Wait()
	for i, sum := range slices.Sorted(slices.Values(slices.Concat(sums...))) {
		if sum != int64(i+1) {
			t.Fatalf("increment %d returned %d", i+1, sum)
		}
	}
	c.wantLeft(t, "hits", "n", time.Hour)
	c.setClocks(2 * time.Hour)
	c.wantResponse(t, "POST /v1/tables/hits/n/increment", http.StatusOK, `"value":1,`)
	c.wantLeft(t, "hits", "n", 0)
}

func (c expiryCluster) testCounterTypes(t *testing.T) {
	for _, x := range []struct{ valueType, start, sum, other string }{
		{"int", "41", "42", ""}, {"any", "41.0", "42", `"41"`}, {"text", `"41"`, `"42"`, `"041"`}, {"bytes", "41", "42", "41 "},
	} {
		key := "/v1/tables/" + x.valueType + "/n"
		c.Do(t, fmt.Sprintf(`PUT /v1/tables/%s {"keys":"text","type":%[1]q}`, x.valueType), "PUT "+key+" "+x.start)
		c.wantResponse(t, "POST "+key+"/increment", http.StatusOK, `"value":42,`)
		c.wantResponse(t, "POST "+key+`/increment {"delta":"9223372036854775807"}`, http.StatusBadRequest, "out_of_bounds")
		if got := strings.TrimSpace(c.Do(t, "GET "+key)); got != x.sum {
			t.Errorf("%s: the value is %s, want %s", x.valueType, got, x.sum)
		}
		if x.other != "" {
			c.Do(t, "PUT "+key+" "+x.other)
			c.wantResponse(t, "POST "+key+"/increment", http.StatusBadRequest, "is not a 64-bit integer")
		}
	}
	c.Do(t, `PUT /v1/tables/floats {"keys":"text","type":"float"}`, `PUT /v1/tables/files {"keys":"content","type":"bytes"}`, `PUT /v1/namespaces/docs {}`)
	for request, want := range map[string]string{
		"floats/n/increment": "the type float", "files/" + strings.Repeat("0", 64) + "/increment": "content-addressed", "docs/n/increment": "namespace",
		`int/n/increment {"delta":9223372036854775808}`: "delta", `int/n/increment {"delta":1.5}`: "delta", `int/n/increment {"ttl":"keep"}`: "invalid TTL",
	} {
		c.wantResponse(t, "POST /v1/tables/"+request, http.StatusBadRequest, want)
	}
	c.wantResponse(t, "POST /v1/tables/int/n/increment", http.StatusPreconditionFailed, "If-Match", `If-Match: "1"`)
}

func (c expiryCluster) testRenewals(t *testing.T) {
	sessions := c.table(t, "sessions")
	version := testcluster.Must[uint64](t)(sessions.PutIfTTL(c.ctx, "a", 1, client.NoVersion, time.Hour))
	check(t, sessions.Expire(c.ctx, "a", 3*time.Hour))
	c.setClocks(2 * time.Hour)
	testcluster.Must[uint64](t)(sessions.PutIfTTL(c.ctx, "a", 2, version, client.KeepTTL)) // the renewal has kept the version
	c.wantLeft(t, "sessions", "a", time.Hour)
	c.wantResponse(t, `PUT /v1/tables/sessions/a/ttl {"ttl":"9h"}`, http.StatusPreconditionFailed, "", fmt.Sprintf(`If-Match: "%d"`, version))
	c.Do(t, "PUT /v1/tables/sessions/b?ttl=1h 1", "DELETE /v1/tables/sessions/b/ttl", "PUT /v1/tables/sessions/b?ttl=keep 2")

	c.setClocks(4 * time.Hour) // nothing brings the expired key back
	for _, request := range []string{`PUT /v1/tables/sessions/a/ttl {"ttl":"1h"}`, "DELETE /v1/tables/sessions/a/ttl", "PUT /v1/tables/sessions/a?ttl=keep 3",
		`POST /v1/transactions {"do":[{"persist":{"table":"sessions","key":"a"}}]}`,
		`POST /v1/transactions {"do":[{"put":{"table":"sessions","key":"a","value":3,"ttl":"keep"}}]}`} {
		c.wantResponse(t, request, http.StatusNotFound, "missing")
	}
	c.setClocks(0)
	c.wantGone(t, "sessions", "a")
	c.wantLeft(t, "sessions", "b", 0)
}

func (c expiryCluster) testUpdatesInTransactions(t *testing.T) {
	table, h := c.table(t, "t"), c.Heap()
	for ok(h.TablePlace(c.ctx, "t", "a"))(t) == ok(h.TablePlace(c.ctx, "t", "b"))(t) { // its random ID places the keys
		check(t, h.DropTable(c.ctx, "t"))
		table = c.table(t, "t")
	}
	c.Do(t, "PUT /v1/tables/t/a?ttl=1h 1", "PUT /v1/tables/t/b?ttl=1h 2", "PUT /v1/tables/t/c?ttl=1h 3", "PUT /v1/tables/t/d?ttl=1h 4")
	state := func(ctx context.Context) (all string) {
		for e, err := range table.Scan(ctx) {
			check(t, err)
			if left, err := table.TTL(ctx, e.Key); err != nil || left.Round(time.Hour) != e.TTL.Round(time.Hour) {
				t.Errorf("%s has %s left, but %s in the listing: %v", e.Key, left, e.TTL, err)
			}
			all += fmt.Sprintf("%s=%d/%d ", e.Key, e.Value, e.TTL.Round(time.Hour)/time.Hour)
		}
		return all
	}
	const want = "a=11/1 b=2/5 c=3/0 d=9/1 e=2/2 f=1/6 "
	check(t, h.Atomically(c.ctx, func(tx *client.Tx) error {
		for _, key := range []string{"a", "e", "e", "f"} {
			testcluster.Must[int64](t)(table.Increment(tx, key, map[bool]int64{true: 10, false: 1}[key == "a"], 2*time.Hour))
		}
		for _, err := range []error{table.Expire(tx, "b", 5*time.Hour), table.Persist(tx, "c"), table.PutTTL(tx, "d", 9, client.KeepTTL), table.Expire(tx, "f", 6*time.Hour)} {
			check(t, err)
		}
		if got := state(tx); got != want {
			t.Errorf("the transaction sees %s", got)
		}
		return nil
	}))
	if got := state(c.ctx); got != want {
		t.Errorf("the table has %s", got)
	}

	lock := testcluster.Must[*client.Lock](t)(h.Lock(c.ctx, "writer", client.LockOptions{}))
	fenced := fmt.Sprintf(`POST /v1/transactions {"if":[{"lock":"writer","token":"%d"}],"do":[`, lock.Token())
	for _, key := range []string{"a", "a", "b", "c", "d", "e", "g"} {
		fenced += fmt.Sprintf(`{"increment":{"table":"t","key":%q}},`, key)
	}
	fenced += `{"expire":{"table":"t","key":"g","ttl":"7h"}},{"persist":{"table":"t","key":"f"}}]}`
	c.wantResponse(t, fenced, http.StatusOK, `"companies":[1,2]`)
	check(t, lock.Unlock(c.ctx))
	c.wantResponse(t, fenced, http.StatusPreconditionFailed, "")
	if got := state(c.ctx); got != "a=13/1 b=3/5 c=4/0 d=10/1 e=3/2 f=1/0 g=1/7 " {
		t.Errorf("the table has %s", got)
	}
}

// An increment is a put, and a new TTL is no event.
func (c expiryCluster) testWatchedUpdates(t *testing.T) {
	table := c.table(t, "watched")
	var got []string
	for e, err := range c.Heap().WatchTable(c.ctx, "watched", client.WatchOptions{}) {
		check(t, err)
		got = append(got, fmt.Sprint(e.Kind, string(e.Row.Value)))
		switch e.Kind {
		case client.WatchReady:
			testcluster.Must[int64](t)(table.Increment(c.ctx, "n", 5, time.Hour))
		case client.WatchPut:
			check(t, table.Expire(c.ctx, "n", time.Second))
		}
		if e.Kind == client.WatchExpire {
			break
		}
	}
	if want := []string{fmt.Sprint(client.WatchReset), fmt.Sprint(client.WatchReady), fmt.Sprint(client.WatchPut, "5"), fmt.Sprint(client.WatchExpire)}; !slices.Equal(got, want) {
		t.Errorf("the events are %q, want %q", got, want)
	}
}

func (c expiryCluster) testRanges(t *testing.T) {
	c.Do(t, `PUT /v1/tables/ranges {"keys":"int","type":"int"}`)
	h := c.Dial(0)
	table, numbers := client.TableOf[int, int](h.Heap, "ranges"), make([]int, client.MaxTableList+500)
	for i := range numbers {
		numbers[i] = i - 5
	}
	check(t, table.PutBatch(c.ctx, numbers, numbers))
	snapshot, err := h.Snap(c.ctx, "")
	check(t, err)
	past := client.WithPast(c.ctx, testcluster.Must[*client.Past](t)(h.Past(c.ctx, snapshot.ID)))
	var asked atomic.Uint64 // the rows that the scans allow the companies to return
	onRequests(h, func(m *message.Message) {
		if items, _ := message.ParseItems(m.Data); m.Op == message.SCAN {
			asked.Add(items[0].Size)
		}
	})
	for _, x := range []struct {
		r        client.TableRange[int]
		from, to int
	}{
		{client.TableRange[int]{Limit: 3}, -5, -2},
		{client.TableRange[int]{From: new(-1), End: new(0)}, -1, 0},
		{client.TableRange[int]{From: new(8), End: new(12), Limit: 10}, 8, 12},
		{client.TableRange[int]{From: new(8), End: new(8)}, 8, 8},
		{client.TableRange[int]{From: new(0), Limit: client.MaxTableList + 1}, 0, client.MaxTableList + 1},
	} {
		for _, ctx := range []context.Context{c.ctx, past} {
			asked.Store(0)
			got := []int{}
			for e, err := range table.ScanRange(ctx, x.r) {
				check(t, err)
				got = append(got, e.Value)
			}
			if !slices.Equal(got, numbers[x.from+5:x.to+5]) || x.r.Limit > 0 && asked.Load() > uint64(2*x.r.Limit+4) {
				t.Errorf("the range from %d to %d has %d keys, and asked for %d", x.from, x.to, len(got), asked.Load())
			}
		}
	}
	c.wantResponse(t, "GET /v1/tables/ranges?from=8&end=11&limit=2", http.StatusOK, `"next":"10"`)
	c.wantResponse(t, "GET /v1/tables/ranges?from=10&end=11&limit=1", http.StatusOK, `"next":""`)
	for _, query := range []string{"end=x", "end=1&count=true", "end=1&watch=true"} {
		c.wantResponse(t, "GET /v1/tables/ranges?"+query, http.StatusBadRequest, "")
	}
}

func TestShellKeyUpdates(t *testing.T) {
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		l.do("kv table t text int")
		for _, x := range [][2]string{
			{"kv incr t a; kv incr t a -5", "1\n-4\n"},
			{"kv incr t b 0x10 --ttl 5d", "16\nexpires in 5 days"},
			{"kv incr t b 9223372036854775807", `cannot increment "t/b": adding 9223372036854775807 to 16 overflows`},
			{"kv incr t b 9223372036854775808", "expected a signed 64-bit integer"},
			{"kv expire t a 7d; kv put t a 3 --ttl keep; kv get t a", "3\nexpires in 7 days"},
			{"kv persist t b --if 1", "t/b: the key is at version"},
			{"begin; kv incr t c; kv persist t b; kv expire t a 1ms; abort; kv incr t c 2; kv get t a; kv get t b", "2\n3\n16\nexpires in 7 days\nexpires in 5 days"},
			{"kv ls t a 1 --end c", "continue with `kv ls t b --end c`"},
			{"kv ls t c --end c", "no keys in this range"},
			{"snap; kv rm t b; snap kv last t --from b --limit 1 --end z", "continue with `snap kv last t --from c --end z`"},
		} {
			if _, out, said := l.run(repl.Options{}, x[0]); !strings.Contains(out+said, x[1]) {
				t.Errorf("%s:\n%s%s\nwant %q", x[0], out, said, x[1])
			}
		}
	})
}

// BenchmarkHotKey compares increments with puts, in alternating rounds in which 64 clients change one key.
func BenchmarkHotKey(b *testing.B) {
	const clients, round = 64, 200
	c := testcluster.NewAPI(b, 3)
	c.Do(b, `PUT /v1/tables/hot {"keys":"text","type":"int"}`)
	var tables []*client.Table[string, int]
	for i := range clients {
		tables = append(tables, client.TableOf[string, int](c.Dial(message.NodeID(i%3)).Heap, "hot"))
	}
	measure := func(change func(*client.Table[string, int]) error) time.Duration {
		var wg sync.WaitGroup
		begin := time.Now()
		for _, table := range tables {
			wg.Go(func() {
				for range round {
					if err := change(table); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		return time.Since(begin)
	}
	var puts, increments time.Duration
	for b.Loop() {
		puts += measure(func(t *client.Table[string, int]) error { return t.Put(b.Context(), "put", 1000) })
		increments += measure(func(t *client.Table[string, int]) error {
			_, err := t.Increment(b.Context(), "sum", 1, 0)
			return err
		})
	}
	total := b.N * clients * round
	if sum, err := tables[0].Get(b.Context(), "sum"); sum != total {
		b.Fatalf("%d increments add up to %d: %v", total, sum, err)
	}
	b.ReportMetric(float64(total)/puts.Seconds(), "puts/s")
	b.ReportMetric(float64(total)/increments.Seconds(), "increments/s")
	b.ReportMetric(puts.Seconds()/increments.Seconds(), "increments/put")
}
