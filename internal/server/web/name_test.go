package web

import (
	"context"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

var goodNameRequests = []goodRequest{
	{"malloc", "POST", "/v1/malloc", `{"size":10,"name":"config"}`, 201, `{"address":"0x…,"name":"config"}`},
	{"malloc", "POST", "/v1/malloc", `{"size":10,"acks":"all"}`, 201, `{"address":"0x…,"acks":"all"}`},
	{"write", "PUT", "/v1/memory/config", "named", 200, `…"size":5,…`},
	{"read", "GET", "/v1/memory/config?size=5", "", 200, "named"},
	{"listNames", "GET", "/v1/names", "", 200, `{"names":[{"name":"config","address":"0x…"}]}`},
	{"setName", "PUT", "/v1/names/other", `{"address":"0x500000003000"}`, 200, `{"name":"other","address":"0x500000003000"}`},
	{"dropName", "DELETE", "/v1/names/other", "", 204, ""},
}

func TestBadNames(t *testing.T) {
	s, heap := newServer(t, nil)
	if w := ask(s, "POST", "/v1/malloc", `{"size":10,"name":"config"}`); w.Code != 201 {
		t.Fatal(w.Body)
	}
	for _, row := range []badRequest{
		{"POST", "/v1/malloc", `{"size":10,"name":"config"}`, 409, "taken", "config"},
		{"POST", "/v1/malloc", `{"size":10,"name":"4k"}`, 400, "invalid_argument", "letters"},
		{"POST", "/v1/malloc", `{"size":10,"name":5}`, 400, "invalid_argument", "name"},
		{"POST", "/v1/malloc", `{"size":10,"acks":"one"}`, 400, "invalid_argument", "majority or all"},
		{"GET", "/v1/memory/nobody", "", 400, "invalid_argument", "nobody"},
		{"GET", "/v1/memory/0xnobody", "", 400, "invalid_argument", "0xnobody"},
		{"DELETE", "/v1/names/nobody", "", 404, "not_allocated", "nobody"},
		{"PUT", "/v1/names/net", `{"address":"0x500000001000"}`, 400, "invalid_argument", "net"},
	} {
		w := ask(s, row.method, row.path, row.body)
		if code, says := refusal(t, w); w.Code != row.status || code != row.code || !strings.Contains(says, row.says) {
			t.Errorf("%s %s %s: %d %s %s", row.method, row.path, row.body, w.Code, code, says)
		}
	}
	if len(heap.all) != 2 { // the one that was there, and config
		t.Errorf("%d allocations: what could not be named has stayed", len(heap.all))
	}
}

// The fake keeps names in a list, and checks nothing but that a name is free.

func (h *fakeHeap) Name(_ context.Context, name string, a message.Addr) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.addName(name, a)
}

// addName requires h.mu.
func (h *fakeHeap) addName(name string, a message.Addr) error {
	if err := message.CheckName(name); err != nil {
		return err
	}
	for _, n := range h.names {
		if n.Name == name && n.Address != a {
			return message.Errorf(message.Taken, "%s is taken", name)
		}
	}
	h.names = append(h.names, message.Name{Name: name, Address: a})
	return nil
}

func (h *fakeHeap) Unname(ctx context.Context, name string) error {
	if _, err := h.Named(ctx, name); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.names = slices.DeleteFunc(h.names, func(n message.Name) bool { return n.Name == name })
	return nil
}

func (h *fakeHeap) Named(_ context.Context, name string) (message.Addr, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, n := range h.names {
		if n.Name == name {
			return n.Address, nil
		}
	}
	return 0, message.Errorf(message.NotAllocated, "nothing is called %s", name)
}

func (h *fakeHeap) NamesFrom(context.Context, string, int) ([]message.Name, string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.names), "", nil
}
