package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"sync"
	"testing"
	"time"

	"dmalloc/client/snapshots"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// SNAPSHOTS6: while the client of a restore waits for a slow node, the others keep its cut and its freeze. Without its polls,
// both end.
func TestPollsKeepCutAndFreeze(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1)
		ctx, heap := t.Context(), h.Heap()
		x := ok(heap.Malloc(ctx, 8))(t)
		company, _ := x.Address.Company()
		const token = 99
		for _, step := range []uint64{message.SnapHold, message.SnapCaptureHeld} {
			m := message.New(message.SNAP)
			m.Company, m.Value, m.Token = company, step, token
			if a := ok(heap.RPC.Forward(ctx, company, m))(t); a.Status != message.Done {
				t.Fatal(a)
			}
		}
		askKept := func(m message.Message, reply any) {
			m.Op, m.Company = message.KEPT, company
			got := make(chan *message.Message, 1)
			snapshotsOf(h.Nodes[0]).Service().Handlers[m.Op](&m, func(a *message.Message) { got <- a })
			if a := <-got; a.Err() != nil || json.Unmarshal(a.Data, reply) != nil {
				t.Fatal(a)
			}
		}
		var kept struct{ Image image.Name }
		askKept(message.Message{Token: token}, &kept)
		state := func() (stored, frozen bool) {
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, missing := snapshots.NewChunkReader(ctx, heap.SnapshotClient, []message.NodeID{0}).Get([]image.Name{kept.Image})
			_, blocked := heap.FetchAdd(short, x.Address, 1)
			return missing == nil, blocked != nil
		}
		for range 15 {
			var c message.Copy
			if askKept(message.Message{Value: token, Data: []byte("-")}, &c); c.Work == nil || *c.Work == 0 {
				t.Fatalf("the node reports no work: %+v", c)
			}
			time.Sleep(10 * time.Second)
		}
		if stored, frozen := state(); !stored || !frozen {
			t.Errorf("with polls: cut stored %v, company frozen %v", stored, frozen)
		}
		time.Sleep(4 * time.Minute)
		if stored, frozen := state(); stored || frozen {
			t.Errorf("without polls: cut stored %v, company frozen %v", stored, frozen)
		}
	})
}

// Listings share one measurement of the snapshots, which follows every change of the store.
func TestListingsShareMeasurement(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1)
		ctx, heap := t.Context(), h.Heap()
		x := ok(heap.Malloc(ctx, message.PageSize))(t)
		ok(heap.WriteAt(ctx, bytes.Repeat([]byte{1}, message.PageSize), x.Address))(t)
		measured := func() uintptr {
			service := snapshotsOf(h.Nodes[0])
			mu := (*sync.Mutex)(testcluster.FieldValue(service, "mu").Addr().UnsafePointer())
			mu.Lock()
			defer mu.Unlock()
			return testcluster.FieldValue(service, "measured").Pointer()
		}
		check := func(when string, shared bool) {
			time.Sleep(time.Second)
			before := measured()
			first := ok(heap.KeptSnapshots(ctx))(t)[0]
			if first.Copies != 1 || first.AloneUnknown || shared != (first.Alone < message.PageSize) || measured() != before {
				t.Errorf("%s: %+v; the listing started a measurement: %v", when, first, measured() != before)
			}
		}
		ok(heap.Snap(ctx, "first"))(t)
		check("after the first snapshot", false)
		second := ok(heap.Snap(ctx, "second"))(t)
		check("after the second", true)
		if err := heap.DropSnapshot(ctx, second.ID); err != nil {
			t.Fatal(err)
		}
		check("after its removal", false)
	})
}
