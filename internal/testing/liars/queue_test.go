package liars

import (
	"cmp"
	"slices"
	"sort"
	"testing"

	"pgregory.net/rapid"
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

// Events are popped in order of time and then of pushing, for any interleaving of pushes and pops.
func TestQueueOrders(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type event struct {
			at  int64
			seq uint64
		}
		var q Queue
		var ran uint64
		var model []event
		for seq := range uint64(rapid.IntRange(1, 60).Draw(t, "steps")) {
			if len(model) > 0 && rapid.Bool().Draw(t, "pop") {
				slices.SortStableFunc(model, func(a, b event) int { return cmp.Compare(a.at, b.at) })
				at, do := q.Pop()
				if do(); at != model[0].at || ran != model[0].seq {
					t.Fatalf("got %d/%d, want %d/%d", at, ran, model[0].at, model[0].seq)
				}
				model = model[1:]
				continue
			}
			h := event{at: rapid.Int64Range(0, 9).Draw(t, "at"), seq: seq}
			q.Push(h.at, func() { ran = seq })
			model = append(model, h)
		}
		if len(q) != len(model) {
			t.Fatalf("%d are queued, want %d", len(q), len(model))
		}
	})
}
