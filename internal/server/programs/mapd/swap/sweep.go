//go:build linux

package swap

import (
	"slices"
	"time"
)

// A slot holds one evicted page on other nodes. Forked processes share slots, and programs change their tables without telling
// mapd, so slots are freed by garbage collection. A sweep marks every slot that some heap's table names, and then frees the
// others.

// sweepStep is the number of entries or slots after which a sweep yields to faults.
const sweepStep = 1 << 16

// mark protects a slot from the running sweep, if there is one.
func (s *slots) mark(i uint32) {
	if int(i/64) < len(s.marks) {
		s.marks[i/64] |= 1 << (i % 64)
	}
}

func (s *slots) isMarked(i uint32) bool { return s.marks[i/64]&(1<<(i%64)) != 0 }

// pause counts a step. Every sweepStep steps, it releases s.mu for long enough that the scheduler polls for faults.
func (s *Heaps) pause(steps *int) {
	*steps++
	if *steps%sweepStep == 0 {
		s.mu.Unlock()
		time.Sleep(10 * time.Microsecond)
		s.mu.Lock()
	}
}

// sweep frees the slots that no table refers to, by mark and sweep (SWAP4).
func (s *Heaps) sweep() {
	s.mu.Lock()
	s.reapExited()
	// A sweep is needed if any program has evicted pages (left) or discarded some since the last one.
	for _, h := range s.heaps {
		if now := h.left.Load() + h.discards.Load(); now != h.swept {
			h.swept = now
			s.needsSweep = true
		}
	}

	// Mark the slots in use, and collect the others, together with the nodes that store them.
	var dead []uint32
	drops := map[*peer][]uint32{}
	if top := s.top(); s.needsSweep {
		s.needsSweep = false
		s.marks = make([]uint64, top/64+1)
		s.markAll()
		steps := 0
		for i := uint32(1); i <= top; i++ {
			x := s.words[i] // 0 if it is free, or its page is still being sent
			if x != 0 && !s.isMarked(i) {
				for n := range s.reachable(x, 0).each {
					drops[s.peer(n)] = append(drops[s.peer(n)], i)
				}
				s.set(i, 0)
				dead = append(dead, i)
			}
			s.pause(&steps)
		}
		s.marks = nil
	}
	s.mu.Unlock()

	// Free the memory on those nodes. Only then may the slots be reused.
	for p, slots := range drops {
		_ = p.Drop(slots) // what remains there is overwritten when its slot is reused
	}
	slices.Reverse(dead) // the free list is in descending order
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, dead...)
}

// markAll marks the slots of all heaps. It repeats until it finds no new heap, because programs may fork while it pauses.
func (s *Heaps) markAll() {
	done := map[uint64]bool{}
	steps := 0
	for more := true; more; {
		more = false
		for id, h := range s.heaps {
			if done[id] || h.table == nil {
				continue
			}
			done[id] = true
			more = true
			s.markHeap(h, &steps)
		}
	}
}

// markHeap marks the slots of one heap.
//
// A resident page keeps its slot, so that the evictor can drop the page without storing it again if it is unchanged. If no node
// of that slot is reachable, that would discard the only usable copy. markHeap therefore removes the slot from such an entry.
func (s *Heaps) markHeap(h *heap, steps *int) {
	h.users.Add(1) // keeps the table mapped during pauses

	// Consecutive pages are usually on the same nodes, so remember whether the last set was reachable.
	checked := nodes(0)
	usable := false
	for page, e := range h.all() {
		s.mark(e.slot())
		if x := s.slot(e.slot()); x != 0 && e.state() != absent { // a page on this machine that still has a slot
			if x.nodes() != checked {
				checked = x.nodes()
				usable = s.reachable(x, 0) != 0
			}
			if !usable {
				busy := e&(filling|leaving) != 0 // mapd or the evictor is working on the page
				withoutSlot := e - entry(e.slot())
				if busy || !h.swap(page, e, withoutSlot) {
					s.needsSweep = true // try again in the next sweep
				}
			}
		}
		s.pause(steps)
	}
	h.users.Done()
}
