package client

import (
	"strings"
	"testing"
	"time"

	"dmalloc/internal/core/cluster/packing"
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

func TestOutOfMemoryNamesSkippedCompanies(t *testing.T) {
	all := []packing.Space{{ID: 1, Bytes: 1 << 20, Nodes: []message.NodeID{0, 1, 2}}, {ID: 2, Bytes: 1 << 20, Nodes: []message.NodeID{1, 2, 3}, Leaderless: true}}
	for i := range 6 {
		all = append(all, packing.Space{ID: message.CompanyID(3 + i), Bytes: 4096, Nodes: []message.NodeID{4}})
	}
	err := outOfMemoryError(2<<20, all)
	s := err.Error()
	for _, want := range []string{"cannot allocate 2 MiB: only 1048 KiB is free; ",
		"the largest free range is 1 MiB in company 1 (nodes 0,1,2);", "; skipped for lack of a leader: company 2; request less"} {
		if !strings.Contains(s, want) {
			t.Errorf("%s; it does not say %q", s, want)
		}
	}
	const rounded = "only 1706 MiB is free; the largest free range is 1706 MiB in"
	if err := outOfMemoryError(100<<30, []packing.Space{{ID: 1, Bytes: 1747488 << 10}}); !strings.Contains(err.Error(), rounded) {
		t.Errorf("%v; want %q", err, rounded)
	}
	h := &Heap{}
	h.freeSpace.Learn(&message.Directory{Companies: []message.Company{{}, {Capacity: 5}, {Capacity: 7}}})
	h.freeSpace.Avoid(2, time.Now().Add(time.Hour))
	if s := h.spaces(); len(s) != 2 || s[0].ID != 2 || !s[0].Leaderless || s[1].Leaderless {
		t.Errorf("%+v", s)
	}
}
