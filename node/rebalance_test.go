package node_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// REBALANCE4: company 1 is full. Company 2 looks half empty, but its free space is in gaps that are smaller than the values.
func TestRefusedMoveIsNotRepeated(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 1, testcluster.Companies(2), func(s *message.Settings) { s.Memory = 2 << 20 })
		heap, ctx := a.Nodes[0].Heap(), t.Context()
		a.Do(t, `PUT /v1/tables/t {"keys":"text","type":"text"}`)
		var blocks []message.Addr
		for {
			b, err := heap.Malloc(ctx, 2048)
			if message.CodeOf(err) == message.OutOfMemory {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			blocks = append(blocks, b.Address)
		}
		free := func(which func(message.Addr) bool) {
			for _, at := range blocks {
				if !which(at) {
					continue
				}
				if err := heap.Free(ctx, at); err != nil {
					t.Fatal(err)
				}
			}
		}
		early := func(at message.Addr) bool { return at < message.CompanyID(2).Base() || at/2048%2 == 0 }
		free(early)
		var accepted string
		for i := range 150 { // company 2 refuses its keys, and company 1 those that no longer fit
			put := fmt.Sprintf("PUT /v1/tables/t/k%d %s", i, textOfSize(20_000))
			if w := a.Send(0, put); w.Code < http.StatusMultipleChoices {
				accepted = put
			} else if w.Code != http.StatusInsufficientStorage {
				t.Fatalf("%d %s", w.Code, w.Body)
			}
		}

		table := func() *message.Table { return a.Nodes[0].CachedDirectory().Table("t") }
		a.Wait("the first move has ended", func() bool { x := table(); return x.Moves > 0 && x.Move == nil })
		time.Sleep(2 * time.Second) // several reviews; a slow machine can only hide a failure
		if x := table(); x.Moves != 1 || x.Slots != nil {
			t.Fatalf("%d moves with the slot map %v, want one that was cancelled", x.Moves, x.Slots)
		}

		free(func(at message.Addr) bool { return !early(at) })
		a.Wait("keys move once there is space", func() bool {
			a.Do(t, accepted) // only a company that gets requests looks again
			return table().Slots != nil
		})
	})
}
