package client

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// The OutOfMemory error reports where space is free.
func TestOutOfMemoryReportsFreeSpace(t *testing.T) {
	const page = message.PageSize
	c := newCompanies(0, false)
	h := c.heap(t)
	refused := func(size uint64, want ...string) {
		t.Helper()
		_, err := h.Malloc(t.Context(), size)
		if message.CodeOf(err) != message.OutOfMemory {
			t.Fatalf("%d bytes: %v", size, err)
		}
		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%d bytes: %v; it does not say %q", size, err, w)
			}
		}
	}
	refused(10<<30, "cannot allocate 10 GiB", "only 96 KiB is free", "the largest free range is 32 KiB in company 1 (nodes 0)", "free memory with `f`", "node add")
	if _, err := h.Malloc(t.Context(), 6*page); err != nil {
		t.Fatal(err)
	}
	refused(20*page, "only 72 KiB is free; the largest free range is 32 KiB in company 2 (nodes 0); request less")
	if _, err := h.Malloc(t.Context(), 18*page); err != nil {
		t.Fatal(err)
	}
	refused(1, "cannot allocate 1 byte: every company is full; free memory with `f`, or add a node with `node add`")
	other := c.heap(t) // it assumes that there is space until it asks
	h = other
	refused(page, "every company is full")
	for _, x := range c.all {
		if err := x.Verify(); err != nil {
			t.Error(err)
		}
	}
}
