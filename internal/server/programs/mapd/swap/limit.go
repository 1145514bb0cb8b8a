//go:build linux

package swap

import (
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"os"
	"time"

	"dmalloc/internal/sys/cgroup"
)

// This file limits how many pages of a heap are resident. The limit is the lower of two numbers: keep, which the program has
// set, and budget, which mapd derives from the free memory. The program's evictor works toward a target slightly below the
// limit, so that a fault rarely has to wait for space (SWAP6).
//
//	capacity = limit, less the memory that paging itself needs     a fault waits rather than exceed it
//	target   = capacity - reserve                                  the evictor works while the heap exceeds it
//
// If the evictor makes no progress for stallTime, eviction has stalled, and faults stop waiting. h.stalled records the count of
// evicted pages (h.left) at that moment, plus one, so that mayAdmit can tell whether anything has been evicted since.

const (
	// ShortShare is the share of a machine's or a cgroup's memory that paging keeps free.
	ShortShare = 0.05

	minResident  = 256                 // pages
	minPagedSize = 64 << 20 / pageSize // a smaller heap is never asked to shrink
	stallTime    = 5 * time.Second     // if nothing is evicted for this long, faults stop waiting for the evictor
)

// capacity returns how many pages may be resident. The outbox and the evictor's staging area (evictSize) also take memory, so it
// subtracts them from the limit. A keep or budget of 0 means no limit.
func (h *heap) capacity() int {
	limit := min(cmp.Or(h.keep.Load(), heapPages), cmp.Or(h.budget.Load(), heapPages), heapPages)
	return max(int(limit)-int(h.ringSize()), minResident-32) - evictSize
}

// reserve returns how many pages the evictor keeps free, so that a fault does not have to wait for it.
func reserve(capacity int) int { return min(max(capacity/16, 32), 2*maxWindow) }

// setTarget publishes the number of resident pages above which the evictor works.
func (h *heap) setTarget() { h.target.Store(uint64(h.capacity() - reserve(h.capacity()))) }

// makeRoom wakes the evictor if there is a full batch to evict.
func (h *heap) makeRoom() {
	excess := h.resident.Load() + h.coming.Load() - int64(h.target.Load()) // coming counts the pages that are being fetched
	batch := min(reserve(h.capacity())/2, evictSize)
	if excess >= int64(batch) {
		h.wakeEvictor()
	}
}

// awaitEvictor releases h.mu until the evictor has finished a batch, or for a short time. It does not wait if done is already true.
// It returns false if the program has ended.
func (h *heap) awaitEvictor(done func() bool) bool {
	if h.progress == nil {
		h.progress = make(chan struct{})
	}
	progress := h.progress
	h.awaited.Store(1) // asks the evictor to send a Nudge after its batch, which closes progress
	if done() {
		return true
	}

	h.wakeEvictor()
	h.mu.Unlock()
	defer h.mu.Lock()
	select {
	case <-progress:
	case <-time.After(5 * time.Millisecond): // a discard also makes room, and sends no Nudge
	case <-h.ctx.Done():
	}
	return h.ctx.Err() == nil
}

// admit waits until n more pages may be resident (SWAP6). If the evictor makes no progress for stallTime, admit sets h.stalled,
// which makes mayAdmit give up waiting. The caller holds h.mu.
func (h *heap) admit(n int) {
	proceed := func() bool { return h.mayAdmit(n) }
	evicted := h.left.Load() // the number of pages that have been evicted so far
	lastProgress := time.Now()
	for !proceed() && h.awaitEvictor(proceed) {
		if now := h.left.Load(); now != evicted {
			evicted = now
			lastProgress = time.Now()
		} else if time.Since(lastProgress) > stallTime {
			h.stalled = evicted + 1 // plus one, because 0 means not stalled
			if h.unstored {         // the cause is that no node has accepted the evicted pages
				h.mu.Unlock()
				h.warn("stalled", "the heap exceeds its limit on this machine, because no other node accepts its pages; run `status` and `memory` in the shell to see why")
				h.mu.Lock()
			}
		}
	}
}

// mayAdmit reports whether n more pages fit, or waiting for the evictor is pointless. h.unstored says that no node has accepted
// the last batch of the outbox. The caller holds h.mu.
func (h *heap) mayAdmit(n int) bool {
	switch {
	case int(h.resident.Load())+n <= h.capacity():
		return true
	case h.paused.Load() != 0 || h.recall.Load() != 0: // the evictor is not working
		return true
	case h.stalled == h.left.Load()+1: // nothing has been evicted since the last stall
		return true
	}
	return h.stalled != 0 && h.unstored // no node has accepted pages since the last stall
}

// Relieve tells large heaps how much memory their machine or cgroup has for them.
func (s *Heaps) Relieve() {
	s.each(func(h *heap) {
		if h.budget.Load() != 0 || h.used.Load() > minPagedSize { // it already has a budget, or is large
			h.updateBudget()
		}
	})
}

// updateBudget recomputes the heap's limit from the memory that its process can still allocate.
func (h *heap) updateBudget() {
	root := os.DirFS("/")
	pid := h.pid.Load()
	residentKiB := uint64(cgroup.Number(root, fmt.Sprintf("proc/%d/status", pid), "RssAnon:"))
	resident := (residentKiB << 10) / pageSize
	if h.pages() > 0 { // the program is paging, so count only the memory that paging controls
		resident = uint64(max(h.resident.Load(), 0)) + h.ringSize() + evictSize
	}

	answer(&h.budget, budgetFor(resident, Spare(root, pid, ShortShare))) // stores it in the table, and wakes the program
	if h.table != nil {
		h.setTarget()
		h.makeRoom()
	}
}

// budgetFor returns the limit, in pages, for a heap that has the given resident pages and could still allocate spare bytes.
// spare is negative in a shortage. Several programs may see the same shortage, so each gives up at most a sixteenth of its pages
// at a time.
func budgetFor(resident uint64, spare int64) uint64 {
	available := int64(resident) + spare/pageSize
	floor := int64(resident - resident/16)
	return uint64(max(available, floor, minPagedSize))
}

// Spare returns how many bytes a process can allocate before less than a share of the memory is free, on the machine or in one of the
// cgroups around it. It is negative if that is already the case.
func Spare(root fs.FS, pid uint64, share float64) int64 {
	spare := float64(math.MaxInt64 / 2)
	if all := cgroup.Number(root, "proc/meminfo", "MemTotal:"); all > 0 {
		spare = 1024 * (cgroup.Number(root, "proc/meminfo", "MemAvailable:") - share*all)
	}
	for _, g := range cgroup.Memory(root, pid) {
		spare = min(spare, (1-share)*float64(g.Limit)-float64(g.Used)+float64(g.Cache)) // the kernel can reclaim the cache
	}
	return int64(spare)
}
