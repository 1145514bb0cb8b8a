//go:build linux

package swap

import (
	"slices"
	"time"
)

// sweepStep is the number of entries or slots after which a sweep yields to faults.
const sweepStep = 1 << 16

func (s *slots) mark(i uint32) {
	if int(i/64) < len(s.marks) {
		s.marks[i/64] |= 1 << (i % 64)
	}
}

// pause releases s.mu for long enough that the scheduler polls for faults.
func (s *Heaps) pause(steps *int) {
	if *steps++; *steps%sweepStep == 0 {
		s.mu.Unlock()
		time.Sleep(10 * time.Microsecond)
		s.mu.Lock()
	}
}

// sweep frees the slots that no table names: SWAP4.
func (s *Heaps) sweep() {
	s.mu.Lock()
	s.reapExited()
	for _, h := range s.heaps {
		if now := h.left.Load() + h.discards.Load(); now != h.swept {
			h.swept, s.needsSweep = now, true
		}
	}
	var dead []uint32
	drops := map[*peer][]uint32{}
	if top := s.top(); s.needsSweep {
		s.needsSweep, s.marks = false, make([]uint64, top/64+1)
		s.markAll()
		for i, steps := uint32(1), 0; i <= top; i++ {
			if x := s.words[i]; x != 0 && s.marks[i/64]&(1<<(i%64)) == 0 {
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
	for p, slots := range drops {
		_ = p.Drop(slots) // what remains there is overwritten when its slot is reused
	}
	slices.Reverse(dead)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, dead...)
}

// markAll marks the slots of all heaps, including those that are forked meanwhile. A resident page whose stored copy is
// unreachable loses its slot, or the evictor would drop the only usable copy as clean.
func (s *Heaps) markAll() {
	done, steps := map[uint64]bool{}, 0
	for more := true; more; {
		more = false
		for id, h := range s.heaps {
			if done[id] || h.table == nil {
				continue
			}
			done[id], more = true, true
			h.users.Add(1)
			checked, usable := nodes(0), false
			for page, e := range h.all() {
				s.mark(e.slot())
				if x := s.slot(e.slot()); x != 0 && e.state() != absent {
					if x.nodes() != checked {
						checked, usable = x.nodes(), s.reachable(x, 0) != 0
					}
					if !usable && (e&(filling|leaving) != 0 || !h.swap(page, e, e-entry(e.slot()))) {
						s.needsSweep = true
					}
				}
				s.pause(&steps)
			}
			h.users.Done()
		}
	}
}
