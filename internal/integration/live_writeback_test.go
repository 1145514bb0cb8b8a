package documents_test

import (
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
)

// An edit that goes through the log waits for all acknowledged edits, also for one that is newer than the write-back in flight.
func TestLiveEditDuringWriteBackSurvivesFlush(t *testing.T) {
	t.Parallel()
	h, ctx := testcluster.NewSmallLive(t, directory.Latest)
	heap := h.Nodes[0].Heap()
	const name = "cursors/ann"
	fixture.SetEntry(ctx, t, heap, name, "a", "logged")
	n, _ := holdWriteBack(ctx, h, "ann") // the stalled write-back ends the hold
	c := serviceOf(n).Company(1)
	fixture.SetEntry(ctx, t, heap, name, "b", "in flight")
	send := c.StallWriteBack(t)
	fixture.SetEntry(ctx, t, heap, name, "c", "in memory")

	serviceOf(n).AddDemand(1, 1<<40) // without room to reserve, the next edit goes through the log
	edited := make(chan error, 1)
	go func() {
		_, err := heap.EditDocument(ctx, name, fixture.Insertion("last", "through the log"), client.AnyVersion)
		edited <- err
	}()
	h.Wait("the edit waits for the write-back", c.HasFlushWaiters)
	send()
	if err := <-edited; err != nil {
		t.Fatal(err)
	}
	d, _, err := heap.Document(ctx, name)
	if err != nil {
		t.Fatal(err)
	}
	if len(d.Entries) != 4 {
		t.Errorf("4 entries were acknowledged, and the document has: %s", fixture.Texts(d))
	}
}
