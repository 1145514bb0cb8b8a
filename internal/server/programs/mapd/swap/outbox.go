//go:build linux

package swap

import (
	"hash/crc32"
	"time"

	"dmalloc/internal/server/programs/mapd/stash"
)

// The program's evictor copies each page that it removes into the outbox, a ring buffer in the table that it shares with mapd,
// and advances h.queued. This file stores those pages on other nodes, points their entries at the new slots, and advances
// h.stored.

// drain sends the pages in the outbox to other nodes, until the program ends.
func (h *heap) drain() {
	tick := time.NewTicker(tickTime) // a Nudge can be lost
	defer tick.Stop()
	for {
		if h.recall.Load() != 0 { // mapd is about to stop, so the pages must return to the program instead
			h.recallPages()
		}
		for h.hasPagesToStore() {
			if !h.storeBatch() {
				break
			}
		}

		select {
		case <-h.nudged:
		case <-tick.C:
		case <-h.ctx.Done():
			return
		}
	}
}

// hasPagesToStore reports whether the outbox has pages that should go to other nodes now.
func (h *heap) hasPagesToStore() bool {
	return h.stored.Load() != h.queued.Load() && h.recall.Load() == 0 && h.ctx.Err() == nil
}

// storeBatch stores the oldest pages in the outbox, and reports whether a node accepted them. The evictor does not reuse their
// buffers before stored has advanced.
func (h *heap) storeBatch() bool {
	from := h.stored.Load()
	ring := h.ringSize()
	// A batch is at most half of the ring, and at most what one put can carry.
	to := from + min(h.queued.Load()-from, max(ring/2, 1), stash.MaxPages)

	var pages []int
	var entries []entry
	var parts [][]byte // the pages' contents, with adjacent buffers merged
	var sums []uint32
	joined := false // the page at the previous position is in the batch, so its buffer can be extended
	for position := from; position != to; position++ {
		page := int(h.outboxPages[position%ring] % heapPages) // the program writes this number, so keep it in range
		e := h.entry(page)
		b := h.buffer(position)
		// Skip a page that has returned to the program since, or was discarded.
		if e.state() != queued || e.position() != uint32(position) {
			joined = false
			continue
		}

		if last := len(parts) - 1; joined && position%ring != 0 { // the buffers are adjacent, unless the ring wraps around here
			parts[last] = parts[last][:len(parts[last])+pageSize]
		} else {
			parts = append(parts, b)
		}
		pages = append(pages, page)
		entries = append(entries, e&^filling) // the entry that publish expects
		sums = append(sums, crc32.Checksum(b, castagnoli))
		joined = true
	}

	// publish marks the pages as remote. The compare-and-swap skips a page whose entry has changed in the meantime.
	publish := func(slots []uint32) {
		for i, page := range pages {
			history := entries[i] &^ (return1 - 1) // the bits from return1 up: the count of returns, and the eviction stamp
			h.swap(page, entries[i], absent|entry(slots[i])|history)
		}
	}
	done := len(pages) == 0 || h.s.store(h.ctx, sums, parts, &h.mu, publish)

	h.mu.Lock()
	defer h.mu.Unlock()
	// Record the outcome for admit, which stops making faults wait if no node accepts pages.
	if len(pages) > 0 {
		h.unstored = !done
		if done {
			h.stalled = 0
		}
	}
	if done {
		h.stored.Store(to)
		h.wakeEvictor()
	}
	return done
}
