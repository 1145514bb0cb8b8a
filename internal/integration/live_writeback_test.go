package integration_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// An edit that goes through the log waits for all acknowledged edits, also for one that is newer than the write-back in flight.
func TestLiveEditDuringWriteBackSurvivesFlush(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewSmallLive(t)
		heap := h.Nodes[0].Heap()
		const name = "cursors/ann"
		fixture.SetEntry(ctx, t, heap, name, "a", "logged")
		n := flushLive(h, name)
		fixture.SetEntry(ctx, t, heap, name, "b", "in flight")
		n.SetFaults(faults.View{DiskSlow: 100 * time.Millisecond})
		time.Sleep(writeBackDelay)
		if _, _, err := heap.Document(ctx, name); err != nil { // renews the leader's lease, which the slow disk would delay
			t.Fatal(err)
		}
		time.Sleep(15 * time.Millisecond)
		fixture.SetEntry(ctx, t, heap, name, "c", "in memory")

		synctest.Wait()
		s := documentsOf(n)
		if !*testcluster.Field[bool](s, "caches", message.CompanyID(1), "writing") {
			t.Fatal("no write-back is in flight")
		}
		(*testcluster.Field[map[message.CompanyID]uint64](s, "demand"))[1] += 1 << 40 // without space to reserve, the next edit goes through the log
		edited := make(chan error, 1)
		go func() {
			_, err := heap.EditDocument(ctx, name, fixture.Insertion("last", "through the log"), client.AnyVersion)
			edited <- err
		}()
		synctest.Wait()
		unlock := testcluster.Lock(s, "caches", message.CompanyID(1))
		waiters := testcluster.FieldValue(s, "caches", message.CompanyID(1), "flushWaiters").Len()
		if unlock(); waiters == 0 {
			t.Fatal("the edit does not wait for the write-back")
		}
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
	})
}
