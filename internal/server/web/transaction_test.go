package web

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

func TestTransact(t *testing.T) {
	s, heap := newServer(t, func(c *Config) { c.FirstFormat = message.LatestFormat })
	a, err := heap.MallocWith(t.Context(), 100, client.MallocOptions{})
	if err != nil {
		t.Fatal(err)
	}
	heap.names["config"] = a.Address
	w := ask(s, "POST", "/v1/transactions", `{
		"if": [{"address":"config","word":0}, {"address":"`+a.Address.String()+`+8","data":"AAA="}, {"table":"accounts","key":"al\"ice","version":"812"}],
		"do": [{"malloc":{"size":100,"as":"new"}}, {"write":{"address":"new+3","value":"h\u00e9"}}, {"add":{"address":"config","delta":-5}}, {"free":{"address":"new"}},
			{"put":{"table":"accounts","key":"alice","value":{"balance":95}}}, {"remove":{"table":"accounts","key":"bob"}}]}`)
	if w.Code != http.StatusOK {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	got := heap.transaction
	if len(got.If) != 3 || got.If[1].Address != a.Address+8 || string(got.If[1].Data) != "\x00\x00" || got.If[2].Key != `al"ice` || got.If[2].Version != 812 {
		t.Errorf("checks %+v", got.If)
	}
	want := []client.TxChange{{Kind: client.TxMalloc, Size: 100}, {Kind: client.TxWrite, Address: 3, Of: 1, Data: []byte("hé")}, {Kind: client.TxAdd, Address: a.Address, Delta: ^uint64(4)},
		{Kind: client.TxFree, Of: 1}, {Kind: client.TxPut, Table: "accounts", Key: "alice", Data: []byte(`{"balance":95}`)}, {Kind: client.TxRemove, Table: "accounts", Key: "bob"}}
	if !slices.EqualFunc(got.Do, want, func(a, b client.TxChange) bool {
		return string(a.Data) == string(b.Data) && a.Kind == b.Kind && a.Address == b.Address && a.Of == b.Of && a.Delta == b.Delta && a.Size == b.Size && a.Table == b.Table && a.Key == b.Key
	}) {
		t.Errorf("changes %+v", got.Do)
	}
	for _, row := range []struct {
		body   string
		status int
		says   string
	}{
		{`{"do":[{"add":{"address":"config","delta":1,"more":2}}]}`, 400, `do[0]: unknown field "more"`},
		{`{"do":[{"add":{"address":"config","delta":1}},{"sub":{}}]}`, 400, `do[1]: unknown field "sub"`},
		{`{"do":[{"add":{"address":"config"}}]}`, 400, `do[0]: "delta" is missing`},
		{`{"do":[{"add":5}]}`, 400, "do[0]: 5 is not a JSON object"},
		{`{"do":[5]}`, 400, "do[0]: 5 is not a JSON object"},
		{`{"do":[{}]}`, 400, "a change must have exactly one field, not 0"},
		{`{"do":{}}`, 400, `"do" must be an array`},
		{`{"do":[{"write":{"address":"config"}}]}`, 400, `exactly one of "value" (a string)`},
		{`{"do":[{"write":{"address":"other","value":"x"}}]}`, 400, `"other"`},
		{`{"do":[{"write":{"address":true,"value":"x"}}]}`, 400, `"address" must be an address or a name, not true`},
		{`{"do":[{"malloc":{"size":1,"as":"a"}},{"malloc":{"size":1,"as":"a"}}]}`, 400, `label "a" is already used`},
		{`{"if":[{"address":"config"}]}`, 400, `a condition requires either "address" with one of`},
		{`{"if":[{"table":"x","key":"y"}]}`, 400, `a condition requires either "address" with one of`},
		{`{"if":[{"address":"config","value":"x"}]}`, 412, "if[0]: it is not so"},
		{`{"do":[` + strings.Repeat(`{},`, input.MaxSteps) + `{}]}`, 400, "limit of 16384 elements"},
		{`{"do":` + strings.Repeat(`[`, 20000) + strings.Repeat(`]`, 20000) + `}`, 400, "exceeded max depth"},
	} {
		w := ask(s, "POST", "/v1/transactions", row.body)
		if _, says := refusal(t, w); w.Code != row.status || !strings.Contains(says, row.says) {
			t.Errorf("%.100s: %d %s", row.body, w.Code, says)
		}
	}
	if w := ask(s, "POST", "/v1/transactions", `{"do":[{"free":{"address":"config"}}]}`, "Idempotency-Key: x"); w.Code != http.StatusOK || len(heap.ids) != 1 {
		t.Errorf("with a key: %d, %d ids", w.Code, len(heap.ids))
	}
}

// Transact records the transaction. A check for the text "x" fails.
func (h *stubHeap) Transact(_ context.Context, t client.Transaction) (client.Committed, []client.TxResult, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.transaction = t
	for i, c := range t.If {
		if string(c.Data) == "x" {
			return client.Committed{}, nil, &client.FailedCheck{Check: i, Err: message.Errorf(message.Conflict, "it is not so")}
		}
	}
	return client.Committed{Changes: len(t.Do)}, make([]client.TxResult, len(t.Do)), nil
}
