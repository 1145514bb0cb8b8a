package leases

import "slices"

// MaxWaiting is the most requests that can wait for leases to end in one company.
const MaxWaiting = 1024

// Queue holds the requests that wait for leases to end, in arrival order. A leader has one for each company, and starts with an
// empty one in each term.
type Queue struct {
	next    uint64 // the ID of the request that entered last
	waiting []waiter
}

// waiter is a queued request for a range of pages.
type waiter struct {
	id           uint64
	first, pages uint64
	exclusive    bool
}

// blocks reports whether b, which arrived later, must wait for a.
func (a waiter) blocks(b waiter) bool {
	overlap := a.first < b.first+b.pages && b.first < a.first+a.pages
	return overlap && (a.exclusive || b.exclusive)
}

// Enter appends a request to the queue. A request is exclusive if it writes or asks for an exclusive lease. turn reports whether
// it may proceed now. ok is false if the queue is full.
func (q *Queue) Enter(first, pages uint64, exclusive bool) (id uint64, turn, ok bool) {
	if len(q.waiting) >= MaxWaiting {
		return 0, false, false
	}
	q.next++
	q.waiting = append(q.waiting, waiter{q.next, first, pages, exclusive})
	return q.next, q.Turn(q.next), true
}

// Len returns the number of queued requests.
func (q *Queue) Len() int { return len(q.waiting) }

// Free reports whether a request may skip the queue, because it conflicts with no queued request.
func (q *Queue) Free(first, pages uint64, exclusive bool) bool {
	me := waiter{first: first, pages: pages, exclusive: exclusive}
	return !slices.ContainsFunc(q.waiting, func(a waiter) bool { return a.blocks(me) })
}

// Turn reports whether a queued request may proceed, because it conflicts with no earlier one.
func (q *Queue) Turn(id uint64) bool {
	i := slices.IndexFunc(q.waiting, func(a waiter) bool { return a.id == id })
	return i >= 0 && !slices.ContainsFunc(q.waiting[:i], func(a waiter) bool { return a.blocks(q.waiting[i]) })
}

// Leave removes a completed or abandoned request, and returns the requests that may proceed as a result.
func (q *Queue) Leave(id uint64) (turn []uint64) {
	i := slices.IndexFunc(q.waiting, func(a waiter) bool { return a.id == id })
	if i < 0 {
		return nil
	}
	gone := q.waiting[i]
	q.waiting = slices.Delete(q.waiting, i, i+1)
	for _, b := range q.waiting[i:] {
		if gone.blocks(b) && q.Turn(b.id) {
			turn = append(turn, b.id)
		}
	}
	return turn
}
