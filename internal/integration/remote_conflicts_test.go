package integration_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/server/documents/mirror"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

const keptConflicts = 100 // per document

// numberedLoss returns a loss that differs from those with other numbers, and is at least size bytes long.
func numberedLoss(number, size int) *copy.Loss {
	d := document.New("d")
	d.Entries = []document.Entry{{
		ID:   fmt.Sprint("e", number),
		Sig:  "s",
		Body: message.JSON(map[string]string{"text": strings.Repeat("x", size)}),
	}}
	return &copy.Loss{Gone: d}
}

func recordLoss(t *testing.T, h *client.Heap, name string, loss *copy.Loss) {
	t.Helper()
	if err := mirror.RecordConflict(t.Context(), h, name, loss); err != nil {
		t.Fatalf("recording a conflict of %s = %v, want success", name, err)
	}
}

// recordIDs returns the IDs of a document's entries.
func recordIDs(t *testing.T, h *client.Heap, name string) (ids []string) {
	t.Helper()
	d, _, err := h.Document(t.Context(), name)
	if err != nil {
		t.Fatalf("Document(%s) = %v, want the records", name, err)
	}
	for _, e := range d.Entries {
		ids = append(ids, e.ID)
	}
	return ids
}

// MIRROR4
func TestConflictsOfLongNamespaces(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1).Heap()
		lengths := []int{59, 60, message.MaxNameLen}
		for _, length := range lengths {
			recordLoss(t, h, strings.Repeat("n", length)+"/d", numberedLoss(length, 1))
		}

		all := testcluster.Must[[]message.Table](t)(h.Namespaces(t.Context()))
		if len(all) != len(lengths) {
			t.Fatalf("%d namespaces have the records, want %d", len(all), len(lengths))
		}
		for _, ns := range all {
			if ids := recordIDs(t, h, ns.Name+"/d"); len(ids) != 1 || !strings.HasSuffix(ns.Name, mirror.ConflictSuffix) {
				t.Errorf("%s has %d records, want 1 in a namespace that ends with %s", ns.Name, len(ids), mirror.ConflictSuffix)
			}
		}
		recordIDs(t, h, strings.Repeat("n", 59)+"-lost/d") // a name that fits is not shortened
	})
}

// A new leader reports a conflict again if its predecessor did not get to acknowledge it.
func TestRepeatedConflictDropsNoRecord(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1).Heap()
		for i := range keptConflicts {
			recordLoss(t, h, "n/d", numberedLoss(i, 1))
		}
		before := recordIDs(t, h, "n-lost/d")

		recordLoss(t, h, "n/d", numberedLoss(keptConflicts-1, 1))
		if after := recordIDs(t, h, "n-lost/d"); !slices.Equal(after, before) {
			t.Fatalf("a repeated conflict left %d records, want the same %d", len(after), len(before))
		}

		recordLoss(t, h, "n/d", numberedLoss(keptConflicts, 1))
		after := recordIDs(t, h, "n-lost/d")
		if len(after) != len(before) || !slices.Equal(after[:len(after)-1], before[1:]) {
			t.Errorf("a new conflict left the records %v, want it to replace only the oldest of %v", after, before)
		}
	})
}

func TestLargeConflictDropsOnlyWhatItMust(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1).Heap()
		const size = document.MaxContent * 3 / 10 // three records fit
		for i := range 3 {
			recordLoss(t, h, "n/d", numberedLoss(i, size))
		}
		before := recordIDs(t, h, "n-lost/d")

		recordLoss(t, h, "n/d", numberedLoss(3, size))
		after := recordIDs(t, h, "n-lost/d")
		if len(after) != 3 || !slices.Equal(after[:2], before[1:]) {
			t.Errorf("the records are %v, want the new one to replace only the oldest of %v", after, before)
		}

		err := mirror.RecordConflict(t.Context(), h, "n/d", numberedLoss(4, document.MaxContent))
		if left := recordIDs(t, h, "n-lost/d"); err == nil || !slices.Equal(left, after) {
			t.Errorf("a record that cannot fit returned %v and left %v, want an error and %v", err, left, after)
		}
	})
}

// The namespace of the records is read-only, but only until a second attempt begins.
func TestRefusedConflictDropsNoRecord(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		admin, h := c.Heap(), c.Dial(0).Heap
		setPager := func(kind string) {
			if _, err := admin.MakeNamespace(t.Context(), "n-lost", message.Pager{Kind: kind}); err != nil {
				t.Errorf("MakeNamespace(%s) = %v, want success", kind, err)
			}
		}
		recordLoss(t, h, "n/d", numberedLoss(0, 1))
		before := recordIDs(t, h, "n-lost/d")

		setPager("readonly")
		reads := 0
		h.SetTrace(func(e client.Event) {
			if e.Message == nil || e.Message.Op != message.GET {
				return
			}
			reads++
			if reads == 3 { // the first attempt reads the records, and then the marker that made it fail
				setPager("cluster")
			}
		})
		err := mirror.RecordConflict(t.Context(), h, "n/d", numberedLoss(1, 1))
		if after := recordIDs(t, admin, "n-lost/d"); after[0] != before[0] {
			t.Errorf("recording returned %v and left %v, want it to keep the record %s", err, after, before[0])
		}
	})
}
