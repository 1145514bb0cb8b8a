package matrix

import (
	"context"
	"fmt"
	"regexp"

	"dmalloc/message"
)

// queryPageTables checks that `sql` follows an allocation and its free on all owners, whether their page tables were loaded before or
// are loaded again after a kill. The allocations graph must follow too.
func queryPageTables(r *run) {
	const size = 12345 // no workload uses it
	var at message.Addr
	r.operate("allocate a block for sql", func(ctx context.Context) error {
		a, err := r.admin.Malloc(ctx, size)
		at = a.Address
		return err
	})
	expect := func(rows int) {
		c, _ := at.Company()
		for _, id := range r.directory().Company(c).OwnerNodes() {
			r.operate("query the page table of node "+id.String(), func(ctx context.Context) error {
				got, err := r.Nodes[id].Heap().SQL(ctx, fmt.Sprintf("SELECT 1 FROM extents WHERE addr = %d AND size = %d AND state = 'allocated'", uint64(at), size))
				if err == nil && len(got.Rows) != rows { // a follower may lag
					err = fmt.Errorf("%d rows for %s, want %d", len(got.Rows), at, rows)
				}
				return err
			})
		}
		r.operate("draw the heap", func(ctx context.Context) error {
			graph, err := r.admin.Graph(ctx, "allocations")
			drawn := regexp.MustCompile(at.String()+`(: 12 KiB|\\n12345 B)`).FindAllString(graph, -1)
			if err == nil && len(drawn) != rows {
				err = fmt.Errorf("%d blocks at %s, want %d", len(drawn), at, rows)
			}
			return err
		})
	}
	expect(1)
	outage(kill)(r)
	r.operate("free the block", func(ctx context.Context) error {
		a, err := r.admin.Lookup(ctx, at) // an earlier attempt may have succeeded, and the address may have been reused
		if code := message.CodeOf(err); code == message.AlreadyFree || code == message.NotAllocated || err == nil && (a.Size != size || a.State != message.Allocated) {
			return nil
		} else if err != nil {
			return err
		}
		return r.admin.Free(ctx, at)
	})
	expect(0)
}
