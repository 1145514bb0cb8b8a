package web

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"dmalloc/message"
)

func (h *stubHeap) PinAllocation(ctx context.Context, a message.Addr) (message.Allocation, error) {
	return h.Lookup(ctx, a)
}

func (h *stubHeap) Pin(_ context.Context, _ string, lookUp func() ([]byte, error)) ([]byte, error) {
	return lookUp()
}

// WEB10. That a keyed route really deduplicates is tested against a cluster, in package node.
func TestEveryChangeIsKeyedOrSaysWhyNot(t *testing.T) {
	s, _ := newServer(t, nil)
	for _, rt := range routes() {
		if rt.Method == http.MethodGet {
			continue
		}
		if rt.Keyed == (rt.Unkeyed != "") {
			t.Errorf("%s %s must either be keyed or give the reason in unkeyed", rt.Method, rt.Path)
		}
		if rt.Keyed {
			continue
		}
		path := strings.NewReplacer("{", "", "}", "").Replace(rt.Path)
		if w := ask(s, rt.Method, path, "", "Idempotency-Key: k"); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), rt.Unkeyed) {
			t.Errorf("%s %s with a key: %d %s", rt.Method, rt.Path, w.Code, w.Body)
		}
	}
}

// The first bytes of a keyed write are read before its allocation is looked up.
func TestKeyedWriteKeepsItsPrefix(t *testing.T) {
	for _, size := range []int{1, ProgressBytes - 1, ProgressBytes, ProgressBytes + 1, 3 * ProgressBytes} {
		s, h := newServer(t, nil)
		x, err := h.Malloc(context.Background(), uint64(size))
		if err != nil {
			t.Fatal(err)
		}
		h.names["target"] = x.Address
		body := strings.Repeat("abcdefg", size/7+1)[:size]
		w := ask(s, "PUT", "/v1/memory/target", body, "Idempotency-Key: k")
		if got := ask(s, "GET", "/v1/memory/target", "").Body.String(); w.Code != http.StatusOK || got != body {
			t.Errorf("a write of %d bytes answered %d, and other bytes were read", size, w.Code)
		}
	}
}

// An error explains how to retry only if the outcome of the change is unknown.
func TestRetryHints(t *testing.T) {
	s, h := newServer(t, nil)
	unknown := message.Errorf(message.Timeout, "whether it happened cannot be known yet")
	for _, c := range []struct {
		err     error
		headers []string
		want    string
	}{
		{unknown, nil, "check with GET /v1/allocations first"},
		{unknown, []string{"Idempotency-Key: k"}, "retry with the same Idempotency-Key"},
		{message.Errorf(message.Unavailable, "nothing was changed"), nil, ""},
		{message.Errorf(message.OutOfMemory, "it does not fit"), []string{"Idempotency-Key: k"}, ""},
	} {
		h.failures["malloc"] = []error{c.err}
		w := ask(s, "POST", "/v1/malloc", `{"size":8}`, c.headers...)
		if _, text := refusal(t, w); !strings.Contains(text, c.want) || (text != c.err.Error()) != (c.want != "") {
			t.Errorf("%v with %v: %s", c.err, c.headers, text)
		}
	}
}
