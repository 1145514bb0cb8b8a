//go:build linux

package mapd

import (
	"math"
	"slices"
	"time"

	"dmalloc/internal/core/grant"
	"dmalloc/message"
)

// waiter waits until each of its pages has been here, in rising order.
type waiter struct {
	claim    *claim // nil: a request waits, and no fault
	thread   int
	first, n int
	done     int
	ahead    int // pages behind them that are asked for, too
	write    bool
	hold     *hold // keeps the pages that have come; nil: they may go again
	then     func(error)
}

func (w *waiter) isPoisonRetry() bool { return w.claim != nil && w.thread == 0 }

// hold keeps pages on this node for a while.
type hold struct {
	first, n int
	write    bool
	copied   bool // a program works on a copy, so the other programs here must not write
	growing  bool // its waiter has not all pages yet
	thread   int  // that has just got the page, and may not have run yet
	timer    *time.Timer
}

func (h *hold) touches(first, n int) bool { return h.first < first+n && first < h.first+h.n }

// partialHoldTime is how long a hold that lacks pages keeps others waiting for those that it has.
const partialHoldTime = 100 * time.Millisecond

// usable says whether a program may have a page now.
func (m *memory) usable(page int, write bool) bool {
	return m.holder.State(page).Allows(write) &&
		!slices.ContainsFunc(m.holds, func(h *hold) bool { return h.copied && (write || h.write) && h.touches(page, 1) })
}

func (m *memory) want(first, n int, write bool) {
	if n > 0 && !m.leaving && !m.w.leaving.Load() {
		m.holder.Want(first, n, write)
	}
}

func (m *memory) wait(w *waiter) {
	if !m.try(w) {
		m.waiters = append(m.waiters, w)
	}
}

// serve goes on with all waiters, first come first.
func (m *memory) serve() { m.waiters = slices.DeleteFunc(m.waiters, m.try) }

// try says whether a waiter has its answer.
func (m *memory) try(w *waiter) bool {
	if !m.has(w.first + w.n - 1) {
		w.then(message.Errorf(message.OutOfBounds, "the memory at %s was truncated to %d bytes during the request", m.Address, m.Exact))
		return true
	}
	if w.hold != nil && !slices.Contains(m.holds, w.hold) {
		w.done, w.hold.n, m.holds = 0, 0, append(m.holds, w.hold)
	}
	for w.done < w.n && m.usable(w.first+w.done, w.write) {
		w.done++
	}
	if w.hold != nil {
		w.hold.n = w.done
	}
	switch page := w.first + w.done; {
	case w.done == w.n:
		w.then(nil)
		return true
	case !m.lost[page]:
		m.want(page, min(max(w.n-w.done, w.ahead), maxPrefetch), w.write)
	case time.Now().After(m.lostDeadline):
		w.then(grant.LostPageError(m.view, m.Name, page, time.Now().UnixMilli()))
		return true
	}
	return false
}

// hold lets a hold last from now on.
func (m *memory) hold(h *hold, d time.Duration) {
	if !slices.Contains(m.holds, h) {
		m.holds = append(m.holds, h)
	}
	var timer *time.Timer
	timer = time.AfterFunc(d, func() {
		m.do(func() { m.release(func(x *hold) bool { return x.timer == timer }) })
	})
	h.timer = timer
}

// blockedByHold says whether a hold stands against a message that takes pages.
func (m *memory) blockedByHold(x grant.Message) (kept bool) {
	for _, h := range m.holds {
		if h.n > 0 && h.touches(x.First, x.Pages) && (h.write || x.Write || x.Kind == grant.Drop) {
			if kept = true; h.growing && h.timer == nil {
				m.hold(h, partialHoldTime)
			}
		}
	}
	return kept
}

// release ends holds, and says whether there were any. Other nodes go before the waiters here.
func (m *memory) release(over func(*hold) bool) bool {
	before := len(m.holds)
	m.holds = slices.DeleteFunc(m.holds, func(h *hold) bool {
		is := over(h)
		if is && h.timer != nil {
			h.timer.Stop()
			h.timer = nil
		}
		return is
	})
	if len(m.holds) == before {
		return false
	}
	held := m.held
	m.held = nil
	for _, x := range held {
		m.receive(m.view.Home, x)
	}
	m.serve()
	return true
}

// flush is a request that the home bring pages to the log.
type flush struct {
	first, n int
	drop     bool
	then     func(error)
}

func (m *memory) flush(f *flush) {
	m.serial++
	if m.flushes[m.serial] = f; m.holder.Begun() {
		m.sendFlush(m.serial, f)
	}
}

func (m *memory) sendFlush(id uint64, f *flush) {
	first := min(f.first, m.count()-1) // the memory may have shrunk
	m.holder.SendToHome(grant.Message{Kind: grant.Flush, First: first, Pages: min(f.n, m.count()-first), Write: f.drop, Stamp: id})
}

func (m *memory) flushed(id uint64, lost bool) {
	f := m.flushes[id]
	switch delete(m.flushes, id); {
	case f == nil:
	case lost:
		f.then(message.Errorf(message.Lost, "the memory at %s has lost pages, so it was only partly saved; run `map accept %[1]s` to continue with their older contents", m.Address))
	default:
		f.then(nil)
	}
}

// begun asks again for all that the last epoch has not answered. A Wake may have been lost, too.
func (m *memory) begun() {
	for id, f := range m.flushes {
		m.sendFlush(id, f)
	}
	for len(m.sleeps) > 0 {
		m.wake(m.sleeps[0].offset, math.MaxInt)
	}
	m.retryPoisoned()
}

// sleep is a program that waits for Wake.
type sleep struct {
	offset uint64
	then   func(error)
}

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
