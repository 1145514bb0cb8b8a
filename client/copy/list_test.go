package copy

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"dmalloc/client"
)

var _, _ comparer = (*client.Heap)(nil), (*Web)(nil)

// comparing is a hub that can compare ranges, and counts the rows that it lists.
type comparing struct {
	*hub
	rows atomic.Int64
}

func (h *comparing) Documents(ctx context.Context, ns, from string, most int) ([]client.DocumentRow, string, error) {
	rows, next, err := h.hub.Documents(ctx, ns, from, most)
	h.rows.Add(int64(len(rows)))
	return rows, next, err
}

func (h *comparing) SameDocuments(ctx context.Context, ns, from, before string, rows []client.DocumentRow) (bool, error) {
	all, _, err := h.hub.Documents(ctx, ns, from, MaxDocuments)
	return slices.Equal(rows, slices.DeleteFunc(all, func(r client.DocumentRow) bool { return before != "" && r.ID >= before })), err
}

func TestOnlyChangedSpansAreListed(t *testing.T) {
	h := &comparing{hub: newHub()}
	path := closedCopy(t, h.hub, 3*listPageSize)
	for _, test := range []struct {
		name, want string
		change     func(name string)
		pages      int64 // that one listing needs
	}{
		{"todo/7", "first", func(string) {}, 0},
		{"todo/2000", "second", func(name string) { putText(t, h.hub, name, "second") }, 1},
		{"todo/!", "new", func(name string) { putText(t, h.hub, name, "new") }, 2},
		{"todo/~", "new", func(name string) { putText(t, h.hub, name, "new") }, 1},
		{"todo/2001", "missing", h.drop, 1},
		{"todo/2001", "missing", func(string) {}, 0},
	} {
		test.change(test.name)
		h.rows.Store(0)
		c, _ := openAt(t, path, h, Options{})
		if mustSync(t, c); shows(t, c, test.name) != test.want {
			t.Errorf("%s shows %s, want %s", test.name, shows(t, c, test.name), test.want)
		}
		c.Close()
		if n := h.rows.Load(); n > 2*test.pages*listPageSize { // Open and Sync may each cause a listing
			t.Errorf("%d rows were listed for %s", n, test.name)
		}
	}
}

// A document that the copy knows to be deleted does not make Sync wait for the stream.
func TestSyncAfterADeletion(t *testing.T) {
	h := newHub()
	path := closedCopy(t, h, 3)
	h.drop("todo/1")
	for i, up := range []Upstream{h, withheld{h, nil}} {
		c, _ := openAt(t, path, up, Options{})
		mustSync(t, c)
		if got := fmt.Sprint(shows(t, c, "todo/0"), " ", shows(t, c, "todo/1")); got != "first missing" {
			t.Errorf("sync %d: %s", i, got)
		}
		c.Close()
	}
}
