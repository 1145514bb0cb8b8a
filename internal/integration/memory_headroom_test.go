package integration_test

import (
	"fmt"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/client/mapped"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Tables keep working after a large allocation, and all of the heap can still be allocated.
func TestLargeAllocationsLeaveHeadroom(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startCluster(t, 5, 1700<<20)
		ctx, h := c.ctx, c.dial()
		c.makeTable(h, "t", "text", "int")
		capacity := ok(h.Companies(ctx))(t)[1].Room
		for name, x := range map[string]struct {
			sizes  []uint64
			blocks int // of the last one
		}{
			"more than two companies":                {[]uint64{700 << 20}, 3},
			"exactly one company":                    {[]uint64{capacity}, 2},
			"most of one company":                    {[]uint64{capacity * 9 / 10}, 1},
			"the rest of a company, by a new client": {[]uint64{capacity / 2, capacity / 2}, 1},
			"nearly everything":                      {[]uint64{5*capacity - 1<<20}, 5},
		} {
			var all []message.Allocation
			for _, size := range x.sizes {
				all = append(all, ok(c.dial().Malloc(ctx, size))(t))
			}
			if last := all[len(all)-1]; len(last.Blocks) != x.blocks {
				t.Errorf("%s: the blocks are %v, want %d", name, last.Blocks, x.blocks)
			}
			for i := range 40 {
				if _, err := h.TablePut(ctx, "t", fmt.Sprint(i), []byte("1"), client.AnyVersion); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
				check(t, h.TableRemove(ctx, "t", fmt.Sprint(i), client.AnyVersion))
			}
			for _, a := range all {
				check(t, h.Free(ctx, a.Address))
			}
		}
		if m := ok(mapped.MapWith(ctx, h.MapClient, "", capacity, true))(t); m.Size != capacity { // shared memory cannot span companies
			t.Errorf("mapped %d bytes, want %d", m.Size, capacity)
		}
		ok(h.Malloc(ctx, 4*capacity))(t)
		for { // a node that is slow to answer is missing from one report
			r := ok(h.Status(ctx))(t)
			if r.Cluster.Answering == 0 {
				continue
			}
			if !strings.Contains(strings.Join(r.Warnings, "\n"), "5 companies are nearly full") {
				t.Errorf("the warnings are %q", r.Warnings)
			}
			return
		}
	})
}
