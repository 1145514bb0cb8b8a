package engine

import (
	"context"
	"slices"
	"sort"
	"sync"
)

// Queue holds scheduled actions. Those with the same time run in the order in which they were pushed.
//
// It is sorted with the next event last. Most events are due soon, so an insertion moves few others.
type Queue []event

type event struct {
	at int64
	do func()
}

// Push schedules an action.
func (q *Queue) Push(at int64, do func()) {
	i := sort.Search(len(*q), func(i int) bool { return (*q)[i].at <= at })
	*q = slices.Insert(*q, i, event{at, do})
}

// Pop removes the next action from a queue that is not empty.
func (q *Queue) Pop() (at int64, do func()) {
	next := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return next.at, next.do
}

// Play plays n consecutive seeds on several goroutines, and waits for them. It passes each result to add, never concurrently. It
// starts no more seeds once add has returned false or ctx has ended.
func Play[R any](ctx context.Context, first, n uint64, workers int, play func(seed uint64) R, add func(R) bool) {
	var wg sync.WaitGroup
	var mu sync.Mutex // guards started and more, and serializes the calls of add
	started := uint64(0)
	more := true
	for range max(workers, 1) {
		wg.Go(func() {
			mu.Lock()
			for started < n && more && ctx.Err() == nil {
				seed := first + started
				started++

				mu.Unlock()
				r := play(seed)
				mu.Lock()

				if !add(r) {
					more = false
				}
			}
			mu.Unlock()
		})
	}
	wg.Wait()
}
