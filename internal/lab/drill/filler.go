package drill

import (
	"cmp"
	"context"
	"slices"
	"time"
)

const (
	fullFor         = time.Second     // with no free space
	nearlyFullFor   = 2 * time.Second // with the slack free
	slackPerCompany = 2 << 20         // bytes for each company, on average, that are free while the heap is nearly full
	cyclesPerFill   = 10              // after these the filler starts over, because the other clients' data grows into the slack
	smallestFill    = 64              // bytes
	basePasses      = 12              // to fill an empty heap
	slackPasses     = 3               // to fill the slack
)

// filler keeps the heap nearly full, and makes it completely full every few seconds. It never writes to its blocks, so they take
// address space and quota but no memory.
type filler struct {
	companies int
	base      blockSet // all of the heap but the slack
	slack     blockSet
	filled    int // how often it took the slack
}

// prepare leaves only the slack free.
func (f *filler) prepare(ctx context.Context) error {
	return cmp.Or(
		f.base.release(ctx),
		f.slack.take(ctx, slices.Repeat([]uint64{slackPerCompany / 2}, 2*f.companies)),
		f.base.fill(ctx, basePasses),
		f.slack.release(ctx))
}

// run alternates between a nearly full and a full heap until healed is closed, and then frees everything.
func (f *filler) run(ctx context.Context, healed <-chan struct{}) (err error) {
	for err == nil && sleepUnlessStopped(ctx, healed, nearlyFullFor) {
		err = f.slack.fill(ctx, slackPasses)
		f.filled++
		sleepUnlessStopped(ctx, healed, fullFor)
		if err = cmp.Or(err, f.slack.release(ctx)); err == nil && f.filled%cyclesPerFill == 0 {
			err = f.prepare(ctx)
		}
	}
	return cmp.Or(err, f.base.release(ctx))
}

// fill allocates the free space of every company. That takes several passes, because a malloc cannot choose its company, and
// other clients work meanwhile.
func (b *blockSet) fill(ctx context.Context, passes int) error {
	for range passes {
		companies, _ := within(ctx, b.timeout, b.heap.Companies) // what a fault hides is left for the next pass
		var sizes, halves []uint64
		for _, c := range companies {
			if c.Room >= smallestFill {
				sizes, halves = append(sizes, c.Room), append(halves, c.Room/2)
			}
		}
		if err := cmp.Or(b.take(ctx, sizes), b.take(ctx, halves)); err != nil {
			return err
		}
	}
	return nil
}
