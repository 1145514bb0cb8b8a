package drill

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dmalloc/message"
)

const moveEvery = 300 * time.Millisecond

// moveSlots moves slots of the workloads' tables and namespaces until stop is closed.
func (l *load) moveSlots(ctx context.Context, stop <-chan struct{}) {
	rng := rand.New(rand.NewPCG(l.cfg.Seed, 0x6e75)) // the constant only separates this stream from the drill's others
	for more := true; more; more = sleepUnlessStopped(ctx, stop, moveEvery) {
		if n := l.moveSomeSlots(ctx, rng); n > 0 {
			l.moves++
			l.movedSlots += n
		}
	}
}

// moveSomeSlots picks one of the workloads' tables and one company, and moves about half of the table's slots in that company to
// another company. It returns how many it moved, which is 0 if a fault prevented that or the table was dropped meanwhile. The
// nodes finish an interrupted move.
func (l *load) moveSomeSlots(ctx context.Context, rng *rand.Rand) int {
	ctx, cancel := context.WithTimeout(ctx, l.cfg.Timeout)
	defer cancel()
	d, err := l.heap.Directory(ctx)
	if err != nil {
		return 0
	}

	own := slices.DeleteFunc(slices.Clone(d.Tables), func(t message.Table) bool {
		return !strings.HasPrefix(t.Name, l.prefix)
	})
	if len(own) == 0 {
		return 0
	}
	t := &own[rng.IntN(len(own))]

	// Choose one slot, and each other slot of its company with a probability of one half.
	first := rng.IntN(t.SlotCount())
	from := t.SlotOwner(first)
	slots := slices.DeleteFunc(t.SlotsOf(from), func(s int) bool { return s != first && rng.IntN(2) == 0 })

	// Choose any other company. Companies are numbered from 1.
	skip := rng.IntN(l.cfg.Companies - 1)
	to := message.CompanyID(1 + (int(from)+skip)%l.cfg.Companies)
	if err := l.heap.MoveSlots(ctx, t.Name, slots, to); err != nil {
		return 0
	}
	return len(slots)
}
