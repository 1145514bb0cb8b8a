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

func (h *stubHeap) CanRemember(context.Context, bool) error { return nil }

// WEB10. That a keyed route really deduplicates is tested against a cluster, in package node.
func TestEveryChangeIsKeyedOrSaysWhyNot(t *testing.T) {
	s, _ := newServer(t, nil)
	for _, rt := range routes() {
		if rt.method == http.MethodGet {
			continue
		}
		if rt.keyed == (rt.unkeyed != "") {
			t.Errorf("%s %s must either be keyed or give the reason in unkeyed", rt.method, rt.path)
		}
		if rt.keyed {
			continue
		}
		path := strings.NewReplacer("{", "", "}", "").Replace(rt.path)
		if w := ask(s, rt.method, path, "", "Idempotency-Key: k"); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), rt.unkeyed) {
			t.Errorf("%s %s with a key: %d %s", rt.method, rt.path, w.Code, w.Body)
		}
	}
}

// The first bytes of a keyed write are read before its allocation is looked up.
func TestKeyedWriteKeepsItsPrefix(t *testing.T) {
	for _, size := range []int{1, progressBytes - 1, progressBytes, progressBytes + 1, 3 * progressBytes} {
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
