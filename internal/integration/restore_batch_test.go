package integration_test

import (
	"fmt"
	"slices"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A restore of an empty heap commits before one request of a batch of allocations after another. A batch that stops must leave
// nothing in the restored heap, because its caller has no address to free.
func TestRestoreDuringMallocBatch(t *testing.T) {
	slow.Thorough(t)
	const large, spanning = 2 << 20, 40 << 20
	for _, x := range []struct {
		name            string
		sizes           []uint64
		keyed, receipts bool
	}{
		{name: "many", sizes: slices.Repeat([]uint64{16}, 2*message.MaxElements+1)},
		{name: "keyed", sizes: []uint64{16, large, 16, large}, keyed: true},
		{name: "single requests", sizes: []uint64{16, large, 16, large}},
		{name: "spanning", sizes: []uint64{16, spanning}},
		{name: "receipts", sizes: []uint64{16, 16, 16}, receipts: true},
		{name: "more than a company holds", sizes: append(slices.Repeat([]uint64{1 << 20}, 40), 16, 16, 16)},
	} {
		testcluster.Subtest(t, x.name, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.Companies(2), func(s *message.Settings) { s.Runs = 64 })
			ctx, admin, conn := t.Context(), c.Dial(0), c.Dial(0)
			empty := ok(admin.Snap(ctx, ""))(t).ID
			restore := func() { check(t, admin.DropSnapshot(ctx, ok(admin.Restore(ctx, empty))(t).Undo.ID)) }
			for step := 1; ; step++ {
				restore()
				ok(conn.Decided(ctx))(t)
				h, ctx := conn.Heap, ctx
				if x.keyed {
					h = h.Idempotent(message.ClientID{byte(step)})
				}
				if x.receipts {
					ctx, _ = client.WithReceipts(ctx)
				}

				end := beforeRequest(conn, step, restore)
				addresses, err := h.MallocBatch(ctx, x.sizes)
				if !end() {
					check(t, err)
					return
				}
				var want []message.Addr
				for i, a := range addresses {
					if client.ErrorAt(err, i) == nil {
						want = append(want, a)
					}
				}
				slices.Sort(want)
				if got := c.Allocated(t.Context(), c.Any()); fmt.Sprint(got) != fmt.Sprint(want) {
					t.Errorf("with a restore before request %d, the heap has %d allocations, want the %d that were returned (%v)", step, len(got), len(want), err)
				}
			}
		})
	}
}

// The last resort of a batch is a single request, which the node could serve from its preallocated blocks without asking a company.
func TestStoppedCommandTakesNoPreallocatedBlock(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.Companies(1), func(s *message.Settings) { s.Runs = 64 })
		h, command := c.Heap(), multistep.Begin(t.Context())
		ok(h.MallocBatch(command, []uint64{16}))(t)
		ok(h.Restore(t.Context(), ok(h.Snap(t.Context(), ""))(t).ID))(t)
		c.Burst(t.Context(), c.Any(), 1)

		const size = 48 // as in Burst
		if a, err := h.Malloc(command, size); message.CodeOf(err) != message.TooOld {
			t.Errorf("Malloc = %s, %v after a restore, want TooOld", a.Address, err)
		}
	})
}
