package web

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/tables"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// eachElement performs a batch as the client reports it.
func eachElement(n int, do func(i int) error) error {
	errs := make([]error, n)
	for i := range errs {
		errs[i] = do(i)
	}
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil }) {
		return &client.BatchError{Errors: errs}
	}
	return nil
}

func (h *stubHeap) MallocBatch(ctx context.Context, sizes []uint64) ([]message.Addr, error) {
	addresses := make([]message.Addr, len(sizes))
	return addresses, eachElement(len(sizes), func(i int) error {
		if sizes[i] > 1<<20 {
			return message.Errorf(message.OutOfMemory, "the heap is full")
		}
		a, err := h.Malloc(ctx, sizes[i])
		addresses[i] = a.Address
		return err
	})
}

func (h *stubHeap) WriteBatch(ctx context.Context, writes []client.Range) error {
	return eachElement(len(writes), func(i int) error {
		_, err := h.Write(ctx, writes[i].Data, writes[i].Address)
		return err
	})
}

func (h *stubHeap) ReadBatchTogether(ctx context.Context, reads []client.Range) error {
	return eachElement(len(reads), func(i int) error { return h.ReadAt(ctx, reads[i].Data, reads[i].Address) })
}

// TablePutBatch stores nothing, and numbers the puts from 1.
func (h *stubHeap) TablePutBatch(_ context.Context, _ string, puts []client.Put) ([]client.TableRow, error) {
	rows := make([]client.TableRow, len(puts))
	for i := range rows {
		rows[i] = client.TableRow{Key: "00", Version: uint64(i + 1)}
	}
	return rows, nil
}

// TableGetBatchUpTo finds the keys that are JSON, and each is its own value. The key "large" has a value of 1 MiB.
func (h *stubHeap) TableGetBatchUpTo(_ context.Context, _ string, keys []string, limit int) ([]client.TableRow, error) {
	rows := make([]client.TableRow, len(keys))
	err := eachElement(len(keys), func(i int) error {
		rows[i] = client.TableRow{Value: []byte(keys[i]), Version: 1, LeftMS: 5}
		if keys[i] == "large" && limit >= 0 {
			rows[i].Value = bytes.Repeat([]byte("1"), 1<<20)
		}
		if limit -= len(rows[i].Value); !json.Valid(rows[i].Value) {
			return message.Errorf(message.Missing, "there is no key %q", keys[i])
		}
		return nil
	})
	if limit < 0 {
		return nil, tables.ErrBatchTooLarge
	}
	return rows, err
}

// batchRecorder records what the routes pass to the heap, and does nothing.
type batchRecorder struct {
	*stubHeap
	writes  []client.Range
	puts    []client.Put
	lookups atomic.Int64
	err     error // of every write batch
}

func newBatchRecorder(t testing.TB) (*Server, *batchRecorder) {
	r := &batchRecorder{}
	s, h := newServer(t, func(c *Config) { c.Heap = r })
	r.stubHeap = h
	return s, r
}

func (r *batchRecorder) WriteBatch(_ context.Context, writes []client.Range) error {
	r.writes = writes
	return r.err
}

func (r *batchRecorder) TablePutBatch(ctx context.Context, table string, puts []client.Put) ([]client.TableRow, error) {
	r.puts = puts
	return r.stubHeap.TablePutBatch(ctx, table, puts)
}

func (r *batchRecorder) Named(_ context.Context, name string) (message.Addr, error) {
	r.lookups.Add(1)
	switch name {
	case "nobody":
		return 0, message.Errorf(message.NotAllocated, "no such name")
	case "unreachable":
		return 0, message.Errorf(message.Unavailable, "no majority")
	case "restored":
		return 0, message.Errorf(message.TooOld, "the heap was restored")
	}
	return 0x1000, nil
}

// repeated lists an element n times. Each # in it becomes the index.
func repeated(element string, n int) string {
	all := make([]string, n)
	for i := range all {
		all[i] = strings.ReplaceAll(element, "#", fmt.Sprint(i))
	}
	return "[" + strings.Join(all, ",") + "]"
}

func TestBatchesAreRefusedWhole(t *testing.T) {
	s, h := newServer(t, nil)
	const invalid, write = "invalid_argument", `{"address":"` + first + `","value":"x"}`
	for _, row := range []struct {
		route, body string
		status      int
		code, says  string
	}{
		{"malloc", `{}`, 400, invalid, `"mallocs" is missing`},
		{"malloc", `{"mallocs":{}}`, 400, invalid, `"mallocs" must be an array of up to 10000 objects`},
		{"malloc", `{"mallocs":[{"size":1},8]}`, 400, invalid, `mallocs[1]: 8 is not a JSON object; send {"size": 100}`},
		{"malloc", `{"mallocs":[{"size":1},{"size":-1}]}`, 400, invalid, `mallocs[1]: "size" must be an integer`},
		{"malloc", `{"mallocs":[{"size":1},{"size":1,"name":"a"}]}`, 400, invalid, `mallocs[1]: unknown field "name"`},
		{"malloc", `{"mallocs":[{"size":1},{"size":1,"size":1}]}`, 400, invalid, `mallocs[1]: duplicate field "size"`},
		{"malloc", `{"mallocs":[{"size":1},{}]}`, 400, invalid, `mallocs[1]: "size" is missing`},
		{"malloc", `{"mallocs":[{"size":1},`, 400, invalid, "not valid JSON"},
		{"malloc", `{"mallocs":` + repeated(`{"size":1}`, input.MaxBatchElements+1) + `}`, 413, "too_large", "limit of 10000 elements"},
		{"malloc", `{"mallocs":[]}` + strings.Repeat(" ", maxBatchBody), 413, "too_large", "8 MiB"},
		{"free", `{"frees":[{"address":"` + first + `"},{"address":"0xg"}]}`, 400, invalid, `frees[1]: invalid address "0xg"`},
		{"free", `{"frees":[{"address":"a+b"}]}`, 400, invalid, `frees[0]: invalid size "b"`},
		{"free", `{"frees":[{"address":"0xffffffffffffffff+1"}]}`, 400, invalid, "beyond the end of the address space"},
		{"free", `{"frees":` + repeated(`{"address":"n#"}`, maxBatchNames+1) + `}`, 413, "too_large", "limit of 1000 different names"},
		{"write", `{"writes":[` + write + `,{"address":1}]}`, 400, invalid, `writes[1]: exactly one of "value"`},
		{"write", `{"writes":[` + write + `,{"address":1,"data":"?"}]}`, 400, invalid, `writes[1]: "data" is not valid padded base64`},
		{"read", `{"reads":` + repeated(`{"address":1,"size":1048576}`, 5) + `}`, 413, "too_large", "limit of 4 MiB"},
		{"read", `{"reads":[{"address":1,"size":1},{"address":1,"size":18446744073709551615}]}`, 413, "too_large", "limit of 4 MiB"},
		{"put", `{"puts":[]}`, 400, invalid, `"table" is missing`},
		{"put", `{"table":1,"puts":[]}`, 400, invalid, `"table" must be a string`},
		{"put", `{"table":"t","puts":[{"key":1,"value":1}]}`, 400, invalid, `puts[0]: "key" must be a string`},
		{"put", `{"table":"t","puts":[{"key":"a","value":1,"ttl":"0s"}]}`, 400, invalid, `puts[0]: invalid TTL`},
		{"put", `{"table":"t","puts":[{"key":"a","value":1,"version":"new"}]}`, 400, invalid, `puts[0]: "version" must be a version`},
		{"get", `{"table":"t","gets":` + repeated(`{"key":"large"}`, 5) + `}`, 413, "too_large", "limit of 4 MiB"},
	} {
		w := ask(s, "POST", "/v1/batch/"+row.route, row.body)
		if code, says := refusal(t, w); w.Code != row.status || code != row.code || !strings.Contains(says, row.says) {
			t.Errorf("%s %.100s: %d %s %s", row.route, row.body, w.Code, code, says)
		}
	}
	if len(h.all) != 1 || len(h.writes) != 0 || s.transfers.inUse() != 0 {
		t.Errorf("refused batches left %d allocations, %d writes and %d reserved bytes", len(h.all), len(h.writes), s.transfers.inUse())
	}
}

func TestBatchNames(t *testing.T) {
	s, r := newBatchRecorder(t)
	r.err = &client.BatchError{Errors: []error{nil, message.Errorf(message.Timeout, "late"), nil}}
	w := ask(s, "POST", "/v1/batch/write", `{"writes":[{"address":"nobody","value":"0"},{"address":"a+1k","value":"1"},{"address":"nobody+1","value":"2"},
		{"address":7,"value":"3"},{"address":"a+18446744073709551615","value":"4"},{"address":"a","value":"5"}]}`)
	const unknown = `{"error":{"code":"invalid_argument","message":"…no allocation has this name…"}}`
	if !like(`{"failed":4,"results":[`+unknown+`,{},`+unknown+`,{"error":{"code":"timeout","message":"late"}},{"error":…address space"}},{}]}`+"\n", w.Body.String()) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	if got := fmt.Sprintf("%s", r.writes); got != "[{0x1400 1} {0x7 3} {0x1000 5}]" || r.lookups.Load() != 2 {
		t.Errorf("the heap got %s, after %d lookups", got, r.lookups.Load())
	}
	// A retry could not tell which elements an earlier attempt has left out.
	for name, status := range map[string]int{"unreachable": http.StatusServiceUnavailable, "restored": http.StatusConflict} {
		r.writes = nil
		if w := ask(s, "POST", "/v1/batch/write", `{"writes":[{"address":7,"value":"x"},{"address":"`+name+`","value":"x"}]}`); w.Code != status || r.writes != nil {
			t.Errorf("%s: %d %s, and %d writes", name, w.Code, w.Body, len(r.writes))
		}
	}
}

func TestBatchPutOptions(t *testing.T) {
	s, r := newBatchRecorder(t)
	ask(s, "POST", "/v1/batch/put", `{"table":"t","puts":[{"key":"a\n","value":{"b":"\n"},"ttl":"2s"},{"version":0,"key":"a","value":1},
		{"key":"a","value":1,"version":"2:11"},{"key":"a","value":1,"version":18446744073709551615}]}`)
	if len(r.puts) != 4 {
		t.Fatalf("the heap got %d puts", len(r.puts))
	}
	if p := r.puts[0]; p.Key != "a\n" || string(p.Value) != `{"b":"\n"}` || p.TTL != 2*time.Second || p.When != nil {
		t.Errorf("the first put is %+v", p)
	}
	for i, want := range []uint64{0, 2199023255563, ImpossibleVersion} {
		if p := r.puts[1+i]; *p.When != want || p.TTL != 0 {
			t.Errorf("put %d has the condition %d and the TTL %v", 1+i, *p.When, p.TTL)
		}
	}
}

// A key that is reused for another batch must not get the first one's results.
func TestBatchKeysDependOnTheBody(t *testing.T) {
	s, h := newServer(t, func(c *Config) { c.FirstFormat = message.LatestFormat })
	for _, body := range []string{`"t","puts":[{"key":"a","value":1}]`, `"u","puts":[{"key":"a","value":1}]`, `"t","puts":[{"key":"a","value":2}]`, `"t","puts":[{"key":"a","value":1}]`} {
		ask(s, "POST", "/v1/batch/put", `{"table":`+body+`}`, "Idempotency-Key: k")
	}
	if ids := h.ids; len(ids) != 4 || ids[0] == ids[1] || ids[0] == ids[2] || ids[0] != ids[3] {
		t.Errorf("the client IDs are %v", ids)
	}
}

// A small body can ask for much memory: for its elements, or for what it reads.
func TestBatchesWaitForMemory(t *testing.T) {
	s, h := newServer(t, func(c *Config) { c.Limits.Transfers = 1 })
	other := s.transfers.newShare(&request{})
	other.pool.resize(other, 2<<20) // with the reserves
	requests := map[string]string{
		"malloc": `{"mallocs":` + repeated(`{"size":1}`, 1000) + `}`,
		"read":   `{"reads":[{"address":1,"size":100000}]}`,
		"get":    `{"table":"t","gets":[{"key":"large"}]}`,
	}
	for route, body := range requests {
		if w := ask(s, "POST", "/v1/batch/"+route+"?timeout=10ms", body); w.Code != http.StatusServiceUnavailable || len(h.all) != 1 {
			t.Errorf("%s without memory: %d %.100s", route, w.Code, w.Body)
		}
	}
	other.release()
	for route, body := range requests {
		if w := ask(s, "POST", "/v1/batch/"+route, body); w.Code != http.StatusOK || s.transfers.inUse() != 0 {
			t.Errorf("%s: %d %.100s; %d bytes stay reserved", route, w.Code, w.Body, s.transfers.inUse())
		}
	}
}

var batchBodies = map[string]string{
	"write": `{"writes":` + repeated(`{"address":"0x50000000#0","data":"MDEyMzQ1Njc4OWFiY2RlZg=="}`, 1000) + `}`,
	"put":   `{"table":"t","puts":` + repeated(`{"key":"key-#","value":{"balance":#}}`, 1000) + `}`,
}

func TestBatchElementsAllocateLittle(t *testing.T) {
	s, _ := newBatchRecorder(t)
	for route, body := range batchBodies {
		if n := testing.AllocsPerRun(5, func() { ask(s, "POST", "/v1/batch/"+route, body) }); n > 2200 {
			t.Errorf("1,000 elements of %s take %v allocations", route, n)
		}
	}
}

// BenchmarkBatch measures parsing and encoding, for 1,000 elements.
func BenchmarkBatch(b *testing.B) {
	s, _ := newBatchRecorder(b)
	for route, body := range batchBodies {
		b.Run(route, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				ask(s, "POST", "/v1/batch/"+route, body)
			}
		})
	}
}

// A batch is refused, or has one result for each element that encoding/json finds, and the heap gets what encoding/json decodes.
func FuzzBatches(f *testing.F) {
	for _, list := range []string{`[]`, `[{"size":1}, {"size":0}]`, `[{"address":"a+1"},{"address":"nobody"}]`, `[{"address":1,"data":"AA=="},{"address":"0x2","value":"\u00e9\""}]`,
		`[{"address":"` + first + `","size":3}]`, ` [ { "key" : "\\" , "value" : {"a":["}]"]} , "ttl":"1s","version":"1:2" } ] `, `[{"key":"1"},{"\u006bey":"x"}]`, `[[],{}]`} {
		f.Add(list)
	}
	s, r := newBatchRecorder(f)
	f.Fuzz(func(t *testing.T, list string) {
		if len(list) > 2000 { // the stub allocates whatever is asked
			return
		}
		r.stubHeap = newStubHeap()
		if _, err := r.Malloc(t.Context(), 100); err != nil {
			t.Fatal(err)
		}
		for _, route := range []string{"malloc", "free", "write", "read", "put", "get"} {
			body := `{"` + route + `s":` + list + `}`
			if route == "put" || route == "get" {
				body = `{"table":"t",` + body[1:]
			}
			w := ask(s, "POST", "/v1/batch/"+route, body)
			if w.Code != http.StatusOK {
				if code, _ := refusal(t, w); code == "internal" {
					t.Fatalf("%s: %s", body, w.Body)
				}
				continue
			}
			var asked []struct {
				Key   string
				Value json.RawMessage
				Data  []byte
			}
			var got struct {
				Failed  int
				Results []struct {
					Error *struct{ Code, Message string }
				}
			}
			if json.Unmarshal([]byte(list), &asked) != nil || json.Unmarshal(w.Body.Bytes(), &got) != nil || len(got.Results) != len(asked) {
				t.Fatalf("%s: %s", body, w.Body)
			}
			passed := 0
			for i, x := range asked {
				if got.Results[i].Error != nil {
					continue
				}
				var text string
				if route == "write" && json.Unmarshal(x.Value, &text) == nil {
					x.Data = []byte(text)
				}
				if route == "write" && !bytes.Equal(r.writes[passed].Data, x.Data) || route == "put" && (r.puts[i].Key != x.Key || !bytes.Equal(r.puts[i].Value, x.Value)) {
					t.Errorf("%s: the heap got something else for element %d", body, i)
				}
				passed++
			}
			if got.Failed != len(asked)-passed {
				t.Errorf("%s: %s", body, w.Body)
			}
		}
	})
}
