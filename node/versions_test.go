package node_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// A new live namespace starts above the revisions of a dropped one in every company, even if its cache is already open.
func TestNewLiveNamespaceHasGreaterRevisions(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		heap := testcluster.New(t, 1, testcluster.Companies(2)).Heap()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		fill := func(ns string, documents int, floor uint64) {
			testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, ns, message.Pager{Kind: message.PagerLive}))
			for i := range documents {
				name := fmt.Sprint(ns, "/", i)
				fixture.SetEntry(ctx, t, heap, name, "a", "text")
				_, rev, err := heap.Document(ctx, name)
				if err != nil || rev <= floor {
					t.Fatalf("%s has revision %d, want more than %d: %v", name, rev, floor, err)
				}
			}
		}
		fill("open", 16, 0)
		for i := range 7 { // each reserves more versions, in one company
			fill(fmt.Sprint("other", i), 1, 0)
		}
		fill("todo", 16, 0)
		if err := heap.DropNamespace(ctx, "todo"); err != nil {
			t.Fatal(err)
		}
		fill("todo", 16, testcluster.Must[*message.Directory](t)(heap.Decided(ctx)).VersionFloor)
	})
}
