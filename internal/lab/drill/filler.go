package drill

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// With Config.FullHeap, the filler tests the cluster under lack of space. It allocates all of the heap but a small part, the
// slack. In each cycle it then allocates the slack too, and frees it again.

const (
	fullFor         = time.Second     // how long the heap has no free space in each cycle
	nearlyFullFor   = 2 * time.Second // how long the slack is free in each cycle
	slackPerCompany = 2 << 20         // bytes for each company, on average, that are free while the heap is nearly full
	cyclesPerFill   = 10              // after these the filler starts over, because the other clients' data grows into the slack
	smallestFill    = 64              // a company with fewer free bytes counts as full
	basePasses      = 12              // passes of blockSet.fill for an empty heap
	slackPasses     = 3               // passes of blockSet.fill for the slack
)

// filler keeps the heap nearly full, and makes it completely full every few seconds. It never writes to its blocks, so they take
// address space and quota but no memory.
type filler struct {
	companies int
	base      blockSet // all of the heap but the slack
	slack     blockSet
	filled    int // how often it took the slack
}

// prepare leaves only the slack free: it reserves the slack, fills the rest of the heap, and then frees the slack. Every step runs
// even if an earlier one fails, and the first error is returned.
func (f *filler) prepare(ctx context.Context) error {
	return cmp.Or(
		f.base.release(ctx),
		f.slack.take(ctx, slices.Repeat([]uint64{slackPerCompany / 2}, 2*f.companies)), // two blocks per company, on average
		f.base.fill(ctx, basePasses),
		f.slack.release(ctx))
}

// run alternates between a nearly full and a full heap until healed is closed, and then frees everything.
func (f *filler) run(ctx context.Context, healed <-chan struct{}) (err error) {
	for err == nil && sleepUnlessStopped(ctx, healed, nearlyFullFor) {
		err = f.slack.fill(ctx, slackPasses)
		f.filled++
		sleepUnlessStopped(ctx, healed, fullFor)

		err = cmp.Or(err, f.slack.release(ctx))
		if err == nil && f.filled%cyclesPerFill == 0 {
			err = f.prepare(ctx)
		}
	}
	return cmp.Or(err, f.base.release(ctx))
}

// fill allocates the free space of every company. That takes several passes, because a malloc cannot choose its company, and
// other clients work meanwhile.
func (b *blockSet) fill(ctx context.Context, passes int) error {
	for range passes {
		companies, _ := within(ctx, b.timeout, b.heap.Companies) // the next pass fills companies that are unreachable now
		var sizes, halves []uint64
		for _, c := range companies {
			if c.Room >= smallestFill { // Room is the largest allocation that fits into the company
				sizes = append(sizes, c.Room)
				halves = append(halves, c.Room/2)
			}
		}

		// A malloc may go to a company that has less space than the one it was sized for. So also try half of each size.
		wholeErr := b.take(ctx, sizes)
		halfErr := b.take(ctx, halves)
		if err := cmp.Or(wholeErr, halfErr); err != nil {
			return err
		}
	}
	return nil
}
