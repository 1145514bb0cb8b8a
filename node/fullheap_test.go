package node_test

import (
	"compress/gzip"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// smallAPI is the HTTP interface of three nodes with three companies of 1 MiB, and the table t, whose values are text.
func smallAPI(t *testing.T) *testcluster.API {
	a := testcluster.NewAPI(t, 3, testcluster.Companies(3), func(s *message.Settings) { s.Memory = 3 << 20 })
	a.Do(t, `PUT /v1/tables/t {"keys":"text","type":"text"}`)
	return a
}

func textOfSize(n int) string { return `"` + strings.Repeat("x", n) + `"` }

// transactionOf makes a transaction of n steps. # in step stands for the step's number, counted from first.
func transactionOf(first, n int, step string) string {
	var steps []string
	for i := range n {
		steps = append(steps, strings.ReplaceAll(step, "#", fmt.Sprint(first+i)))
	}
	return `POST /v1/transactions {"do":[` + strings.Join(steps, ",") + `]}`
}

// addLongKeys adds keys of 1000 bytes without values to a new table, up to a total size, and returns the size that was accepted.
func addLongKeys(t *testing.T, a *testcluster.API, size int) (accepted int) {
	a.Do(t, `PUT /v1/tables/seen {"keys":"text","type":"null"}`)
	for ; accepted < size; accepted += 500 * 1000 {
		w := a.Send(0, transactionOf(accepted, 500, `{"put":{"table":"seen","key":"`+strings.Repeat("k", 992)+`#","value":null}}`))
		if w.Code == http.StatusInsufficientStorage {
			break
		} else if w.Code != http.StatusOK {
			t.Fatalf("%d %.300s", w.Code, w.Body)
		}
	}
	return accepted
}

func usedBytes(t *testing.T, a *testcluster.API) (sum int) {
	for _, c := range testcluster.Must[[]client.Company](t)(a.Nodes[0].Heap().Companies(t.Context()))[1:] {
		sum += int(c.Used)
	}
	return sum
}

// storeShrinkable stores what shrinkAll makes smaller. The twelve keys of t are spread over all companies.
func storeShrinkable(t *testing.T, a *testcluster.API) {
	var entries []string
	for i := range 20 {
		entries = append(entries, fmt.Sprintf(`{"_id":"e%d","t":%s}`, i, textOfSize(5000)))
	}
	list := "[" + strings.Join(entries, ",") + "]"
	a.Do(t, `PUT /v1/namespaces/logged {}`, `PUT /v1/namespaces/live {"pager":"live"}`, "PUT /v1/documents/logged/d "+list, "PUT /v1/documents/live/d "+list,
		"GET /v1/documents/live", transactionOf(0, 12, `{"put":{"table":"t","key":"k#","value":`+textOfSize(70_000)+`}}`))
}

// shrinkAll makes changes that need no more space than they free. It repeats each one, as a client does that has lost the reply.
func shrinkAll(t *testing.T, a *testcluster.API) {
	t.Helper()
	const removal = ` {"changes":[["-","e1"],["-","e2"],["-","e3"]]}`
	for i, request := range []string{
		transactionOf(0, 12, `{"put":{"table":"t","key":"k#","value":`+textOfSize(69_999)+`}}`),
		"PATCH /v1/documents/logged/d" + removal,
		"PATCH /v1/documents/live/d" + removal,
		"PUT /v1/tables/t/k0 " + textOfSize(66_000),
		transactionOf(1, 11, `{"put":{"table":"t","key":"k#","value":`+textOfSize(30_000)+`}}`),
		"DELETE /v1/tables/t/k1",
		transactionOf(2, 10, `{"remove":{"table":"t","key":"k#"}}`),
	} {
		key := fmt.Sprint("Idempotency-Key: ", i)
		first, second := a.Send(0, request, key), a.Send(0, request, key)
		if first.Code >= http.StatusMultipleChoices || fixture.Outcome(first) != fixture.Outcome(second) {
			t.Errorf("%.80s: %d %.300s, then %d %.300s", request, first.Code, first.Body, second.Code, second.Body)
		}
	}
	for _, ns := range []string{"logged", "live"} {
		if d := a.Do(t, "GET /v1/documents/"+ns, "GET /v1/documents/"+ns+"/d"); strings.Count(d, textOfSize(5000)) != 17 {
			t.Errorf("%s/d has %d entries, want 17", ns, strings.Count(d, textOfSize(5000)))
		}
	}
	if value := a.Do(t, "GET /v1/tables/t/k0"); !strings.Contains(value, textOfSize(66_000)) {
		t.Errorf("k0 has %d bytes", len(value))
	}
	verifyReplicas(a.Cluster, a.Nodes[0].CachedDirectory())
}

func TestKeysCountAgainstMemory(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := smallAPI(t)
		accepted := addLongKeys(t, a, 6<<20)
		if accepted < 2<<20 || accepted > 3<<20 {
			t.Fatalf("a heap of 3 MiB accepted %d bytes of keys", accepted)
		}
		a.Wait("the keys show as used", func() bool { return usedBytes(t, a) >= accepted })
		for _, company := range testcluster.Must[[]client.Company](t)(a.Nodes[0].Heap().Companies(t.Context()))[1:] {
			if company.Room > company.Capacity/3 {
				t.Errorf("company %s reports %d bytes of free space", company.ID, company.Room)
			}
		}
		testcluster.Must[[]message.Addr](t)(fixture.AllocateAll(t.Context(), a.Nodes[0].Heap()))
		a.Do(t, "DELETE /v1/tables/t", "DELETE /v1/tables/seen", `POST /v1/malloc {"size":500000}`)
	})
}

func TestFullHeapAcceptsShrinkingChanges(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := smallAPI(t)
		storeShrinkable(t, a)
		testcluster.Must[[]message.Addr](t)(fixture.AllocateAll(t.Context(), a.Nodes[0].Heap()))
		if w := a.Send(0, "PUT /v1/tables/t/k0 "+textOfSize(200_000)); w.Code != http.StatusInsufficientStorage {
			t.Errorf("a larger value: %d %.300s", w.Code, w.Body)
		}
		shrinkAll(t, a)
	})
}

// Format 5 accepted keys far beyond the capacity. Such a heap must open whole, and its users must be able to shrink it.
//
// The release of format 5 wrote the snapshot, in a cluster like that of smallAPI. It has the data of storeShrinkable, 4.5 MB of keys
// from addLongKeys, and one allocation.
func TestHeapOverCapacity(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const keyBytes = 4_500_000
		a := smallAPI(t)
		heap, ctx := a.Nodes[0].Heap(), t.Context()
		compressed := testcluster.Must[*os.File](t)(os.Open("testdata/over-capacity-format-5.snap.gz"))
		defer compressed.Close()
		file := testcluster.Must[*gzip.Reader](t)(gzip.NewReader(compressed))
		old, err := heap.LoadSnapshot(ctx, file, func(string) {})
		if err != nil {
			t.Fatal(err)
		}
		testcluster.Must[client.Restored](t)(heap.Restore(ctx, old.ID))

		for _, request := range []string{`PUT /v1/tables/t/new "x"`, `PUT /v1/documents/live/new []`, `POST /v1/malloc {"size":16}`} {
			if w := a.Send(0, request); w.Code != http.StatusInsufficientStorage {
				t.Errorf("%s: %d %.300s", request, w.Code, w.Body)
			}
		}
		a.Wait("all keys are back", func() bool { return usedBytes(t, a) >= keyBytes })
		shrinkAll(t, a)
		a.Do(t, "DELETE /v1/tables/seen", `PUT /v1/tables/t/new "x"`)
	})
}
