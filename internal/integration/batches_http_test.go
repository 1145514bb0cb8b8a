package integration_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

type httpResult struct {
	Error   struct{ Code string }
	Address string
	Data    []byte
	Key     string
	Value   json.RawMessage
	Version uint64
	LeftMS  uint64 `json:"ms_left"`
}

// post sends a batch to a node, and checks how many of its elements fail.
func post(t *testing.T, a *testcluster.API, node int, request string, failed int, headers ...string) []httpResult {
	t.Helper()
	w := a.Send(node, "POST /v1/batch/"+request, headers...)
	var reply struct {
		Failed  int
		Results []httpResult
	}
	if err := json.Unmarshal(w.Body.Bytes(), &reply); err != nil || w.Code != http.StatusOK || reply.Failed != failed {
		t.Fatalf("%.100s: %d %.500s; want %d failures", request, w.Code, w.Body, failed)
	}
	return reply.Results
}

func listOf(n int, element func(i int) string) string {
	all := make([]string, n)
	for i := range all {
		all[i] = element(i)
	}
	return "[" + strings.Join(all, ",") + "]"
}

func TestBatchesOverHTTP(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3, testcluster.Companies(3))
		const n = 10_000 // the most that a request takes

		step(t, "memory", func(t *testing.T) {
			malloc := `malloc {"mallocs":` + listOf(n, func(int) string { return `{"size":8}` }) + `}`
			blocks := post(t, a, 0, malloc, 0, "Idempotency-Key: m")
			if again := post(t, a, 1, malloc, 0, "Idempotency-Key: m"); fmt.Sprint(again) != fmt.Sprint(blocks) {
				t.Fatal("the retry has other addresses")
			}
			each := func(rest func(i int) string) string {
				return listOf(n, func(i int) string { return `{"address":"` + blocks[i].Address + `"` + rest(i) + `}` }) + "}"
			}
			post(t, a, 1, `write {"writes":`+each(func(i int) string { return fmt.Sprintf(`,"value":"%08d"`, i) }), 0)
			for i, r := range post(t, a, 2, `read {"reads":`+each(func(int) string { return `,"size":8` }), 0) {
				if string(r.Data) != fmt.Sprintf("%08d", i) {
					t.Fatalf("read %d is %q", i, r.Data)
				}
			}
			for node := range 2 {
				post(t, a, node, `free {"frees":`+each(func(int) string { return "" }), 0, "Idempotency-Key: f")
			}
			if left := a.Do(t, "GET /v1/allocations"); !strings.Contains(left, `"allocations":[]`) {
				t.Errorf("allocations remain: %.200s", left)
			}
		})

		step(t, "many names under a key", func(t *testing.T) {
			for i := range 50 {
				a.Do(t, fmt.Sprintf(`POST /v1/malloc {"size":8,"name":"n%d"}`, 2*i))
			}
			write := `write {"writes":` + listOf(200, func(i int) string { return fmt.Sprintf(`{"address":"n%d+%d","value":"x"}`, i/2, i%2) }) + `}`
			first := post(t, a, 0, write, 100, "Idempotency-Key: w")
			a.Do(t, `POST /v1/malloc {"size":8,"name":"n1"}`, "PUT /v1/memory/n0 y")
			if again := post(t, a, 1, write, 100, "Idempotency-Key: w"); fmt.Sprint(again) != fmt.Sprint(first) {
				t.Error("the retry has other results")
			}
			got := post(t, a, 2, `read {"reads":[{"address":"n0","size":2},{"address":"n1","size":2},{"address":"n98","size":2}]}`, 0)
			if text := fmt.Sprintf("%s %s %s", got[0].Data, got[1].Data, got[2].Data); text != "yx \x00\x00 xx" {
				t.Errorf("read %q", text)
			}
		})

		step(t, "tables", func(t *testing.T) {
			a.Do(t, `PUT /v1/tables/t {"keys":"int","type":"int"}`)
			put := post(t, a, 0, `put {"table":"t","puts":`+listOf(n, func(i int) string { return fmt.Sprintf(`{"key":"%d","value":%[1]d,"ttl":"1h"}`, i) })+`}`, 0)
			got := post(t, a, 1, `get {"table":"t","gets":`+listOf(n, func(i int) string { return fmt.Sprintf(`{"key":"%d"}`, i+1) })+`}`, 1)
			for i, r := range got[:n-1] {
				if string(r.Value) != fmt.Sprint(i+1) || r.Version != put[i+1].Version || r.LeftMS == 0 {
					t.Fatalf("get %d is %+v", i, r)
				}
			}
			results := post(t, a, 2, fmt.Sprintf(`put {"table":"t","puts":[{"key":"0","value":1,"version":%d},{"key":"0","value":2,"version":%[1]d},`+
				`{"key":"1","value":1,"version":18446744073709551615},{"key":"x","value":1}]}`, put[0].Version), 3)
			if codes := fmt.Sprint(got[n-1].Error, results[1].Error, results[2].Error, results[3].Error); codes != "{missing} {conflict} {conflict} {invalid_argument}" {
				t.Errorf("the errors are %s", codes)
			}
			if w := a.Send(0, `POST /v1/batch/get {"table":"absent","gets":[{"key":"1"}]}`); w.Code != http.StatusNotFound {
				t.Errorf("a missing table gives %d %s", w.Code, w.Body)
			}
		})

		step(t, "content keys and large values", func(t *testing.T) {
			a.Do(t, `PUT /v1/tables/files {"keys":"content","type":"text"}`)
			put := post(t, a, 0, `put {"table":"files","puts":`+listOf(5, func(i int) string { return fmt.Sprintf(`{"value":"%0*d"}`, message.MaxValue-10, i) })+`}`, 0)
			get := func(n int) string {
				return `get {"table":"files","gets":` + listOf(n, func(i int) string { return `{"key":"` + put[i].Key + `"}` }) + `}`
			}
			post(t, a, 1, get(4), 0)
			if w := a.Send(1, "POST /v1/batch/"+get(5)); w.Code != http.StatusRequestEntityTooLarge {
				t.Errorf("5 MB of values give %d %.200s", w.Code, w.Body)
			}
		})
	})
}
