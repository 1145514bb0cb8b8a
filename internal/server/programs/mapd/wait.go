//go:build linux

package mapd

import (
	"math"
	"slices"
	"time"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/message"
)

// This file makes faults and requests wait for pages, and keeps pages on this node while they are needed. A waiter requests its
// pages, and is retried whenever some arrive. A pin delays the messages that would take pages away, until it is released or its
// timer ends. A page is lost if its newest version may be on a node that has failed.

// waiter is a fault or a request that needs a range of pages. It acquires them in ascending order.
type waiter struct {
	claim    *claim // nil for a request, as opposed to a fault
	thread   int    // the thread that has faulted; 0 if there is none
	first, n int
	done     int // how many of the pages have arrived
	write    bool
	pin      *pagePin    // pins the pages that have arrived; if nil, other nodes may take them again
	then     func(error) // called when all pages are here, or with the reason why they cannot be
}

// isPoisonRetry reports whether retryPoisoned created the waiter, rather than a thread's fault or a request.
func (w *waiter) isPoisonRetry() bool { return w.claim != nil && w.thread == 0 }

// covers reports whether a page is in the waiter's range.
func (w *waiter) covers(page int) bool { return uint(page-w.first) < uint(w.n) }

// pagePin keeps pages on this node for a limited time. A pin for several pages starts out growing: it covers the pages that have
// arrived, and extends as more arrive. Its time limit normally starts when it has them all.
type pagePin struct {
	first, n int         // the pinned pages; while the pin is growing, n counts only those that have arrived
	write    bool        // they are pinned for writing, so other nodes may not even read them
	copied   bool        // a program works on a copy, so other local programs must not write
	growing  bool        // its waiter does not have all its pages yet
	thread   int         // the thread that just got the page, and may not have run yet
	timer    *time.Timer // ends the pin; nil until memory.pin starts it
}

func (h *pagePin) touches(first, n int) bool { return h.first < first+n && first < h.first+h.n }

// partialPinTime is how long a growing pin, whose waiter still lacks some pages, may delay other nodes that want those it has.
const partialPinTime = 100 * time.Millisecond

// usable reports whether a program may access a page now: the node has it with that permission, and no program works on a
// conflicting copy.
func (m *memory) usable(page int, write bool) bool {
	if !m.holder.State(page).Allows(write) {
		return false
	}
	conflicts := func(h *pagePin) bool { return h.copied && (write || h.write) && h.touches(page, 1) }
	return !slices.ContainsFunc(m.pins, conflicts)
}

// want requests pages for this node, unless it is leaving the memory.
func (m *memory) want(first, n int, write bool) {
	if n > 0 && !m.leaving && !m.stopping() {
		m.holder.Want(first, n, write)
	}
}

// wait completes a waiter now if its pages are here, and otherwise queues it.
func (m *memory) wait(w *waiter) {
	if !m.try(w) {
		m.waiters = append(m.waiters, w)
	}
}

// serve retries all waiters in order of arrival.
func (m *memory) serve() { m.waiters = slices.DeleteFunc(m.waiters, m.try) }

// try advances a waiter, and reports whether it has completed or failed.
func (m *memory) try(w *waiter) bool {
	if !m.has(w.first + w.n - 1) {
		w.then(message.Errorf(message.OutOfBounds, "the memory at %s was truncated to %d bytes during the request", m.Address, m.Exact))
		return true
	}

	if w.pin != nil && !slices.Contains(m.pins, w.pin) { // the pin is new or has expired, so start from the first page
		w.done = 0
		w.pin.n = 0 // it grows with w.done
		m.pins = append(m.pins, w.pin)
	}
	for w.done < w.n && m.usable(w.first+w.done, w.write) {
		w.done++
	}
	if w.pin != nil {
		w.pin.n = w.done
	}

	// The order of the cases matters. If none returns, the waiter stays queued.
	switch page := w.first + w.done; { // the first page that is missing
	case w.done == w.n:
		w.then(nil)
		return true
	case !m.lost[page]:
		m.want(page, min(w.n-w.done, maxPrefetch), w.write)
	// The page is lost. The failed member that has it gets until lostDeadline to return. Then the waiter fails, unless the loss is
	// being accepted, which will provide an older version of the page.
	case time.Now().After(m.lostDeadline) && !m.recovers(w.claim, page):
		w.then(coherence.LostPageError(m.view, m.Name, page, time.Now().UnixMilli()))
		return true
	}
	return false
}

// pin activates h, and releases it after d. If pin is called for h again, only the later timer counts.
func (m *memory) pin(h *pagePin, d time.Duration) {
	if !slices.Contains(m.pins, h) {
		m.pins = append(m.pins, h)
	}
	var timer *time.Timer
	timer = time.AfterFunc(d, func() {
		m.do(func() { m.release(func(x *pagePin) bool { return x.timer == timer }) })
	})
	h.timer = timer
}

// blockedByPin reports whether a pin conflicts with a message that takes pages away. A growing pin has no time limit until it
// blocks a message, so blockedByPin starts its timer.
func (m *memory) blockedByPin(x coherence.Message) (blocked bool) {
	for _, h := range m.pins {
		overlaps := h.n > 0 && h.touches(x.First, x.Pages)
		// x.Write means that another node wants to write. The pages can be shared only if both sides merely read.
		conflicts := h.write || x.Write || x.Kind == coherence.Drop
		if overlaps && conflicts {
			blocked = true
			if h.growing && h.timer == nil {
				m.pin(h, partialPinTime)
			}
		}
	}
	return blocked
}

// release ends the pins for which selects returns true, and reports whether there were any. It then handles the messages that the
// pins had delayed, before it retries the local waiters.
func (m *memory) release(selects func(*pagePin) bool) bool {
	before := len(m.pins)
	m.pins = slices.DeleteFunc(m.pins, func(h *pagePin) bool {
		ended := selects(h)
		if ended && h.timer != nil {
			h.timer.Stop()
			h.timer = nil
		}
		return ended
	})
	if len(m.pins) == before {
		return false
	}

	deferred := m.deferred
	m.deferred = nil
	for _, x := range deferred {
		m.receive(m.view.Home, x) // such messages always come from the home
	}
	m.serve()
	return true
}

// begun runs when a new epoch has begun. Messages of the last epoch may have been lost, so it resends the unanswered requests,
// and wakes all sleepers in case they missed a Wake.
func (m *memory) begun() {
	for id, f := range m.flushes {
		m.sendFlush(id, f)
	}
	for len(m.sleeps) > 0 {
		m.wake(m.sleeps[0].offset, math.MaxInt)
	}
	for id, q := range m.questions {
		m.sendQuestion(id, q)
	}
	if m.robust { // new members do not know that yet
		m.broadcast(coherence.Message{Kind: coherence.Robust})
	}
	m.retryPoisoned() // pages that were lost may be available in this epoch
}

// sleep is a program that waits for Wake.
type sleep struct {
	offset uint64
	then   func(error)
}

// wake resumes at most n of the programs that sleep on the word at an offset.
func (m *memory) wake(offset uint64, n int) {
	m.sleeps = slices.DeleteFunc(m.sleeps, func(s *sleep) bool {
		if s.offset != offset || n <= 0 {
			return false
		}
		n--
		s.then(nil)
		return true
	})
}
