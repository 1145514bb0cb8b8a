//go:build linux

package swap

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/server/mapd/stash"
)

const (
	downTime    = 3 * time.Second // after this time, an unreachable node's pages are replicated elsewhere
	sweepStep   = 1 << 16         // a sweep yields to faults after this many entries or slots
	repairPages = 1 << 14         // per round
)

// ping finds out which nodes answer.
func (s *Heaps) ping() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.peers {
		if p.Silent(0) != p.silent {
			p.silent, s.needsSweep = !p.silent, true
		}
		s.needsRepair = s.needsRepair || p.Silent(downTime)
		if (p.silent || len(s.free) < int(s.top())) && p.pinging.CompareAndSwap(false, true) {
			go func() { // ends with the request
				defer p.pinging.Store(false)
				p.Ping()
			}()
		}
	}
}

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
				s.words[i], dead = 0, append(dead, i)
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

// repair adds copies of some slots that have too few. No sweep runs meanwhile.
func (s *Heaps) repair() {
	s.mu.Lock()
	needed := s.needsRepair && len(s.free) < int(s.top())
	s.mu.Unlock()
	ctx := context.Background()
	if !needed || len(s.candidates(ctx, 0, false)) < copies && len(s.candidates(ctx, 0, true)) < copies {
		return
	}
	data := make([]byte, stash.MaxPages*pageSize)
	for have, all := range s.underReplicated() {
		for slots := range slices.Chunk(all, stash.MaxPages) {
			s.mu.Lock()
			stored, nodeLosses := make([]slot, len(slots)), s.nodeLosses
			for i, slot := range slots {
				stored[i] = slotOf(s.words[slot].sum(), have)
			}
			s.mu.Unlock()
			on, pages := have, data[:len(slots)*pageSize]
			if ok, _ := s.load(slots, stored, pages); ok {
				on = s.replicate(ctx, slots, [][]byte{pages}, have)
			}
			s.mu.Lock()
			for i := 0; i < len(slots) && on != have && s.nodeLosses == nodeLosses; i++ {
				s.words[slots[i]] = slotOf(stored[i].sum(), on)
			}
			s.mu.Unlock()
			if on == have {
				break
			}
		}
	}
}

// underReplicated returns some of the slots that have a single copy, by its node.
func (s *Heaps) underReplicated() map[nodes][]uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, found := map[nodes][]uint32{}, 0
	s.needsRepair = false
	for steps, top := 0, s.top(); steps < int(top) && found < repairPages; s.pause(&steps) {
		s.repairCursor = s.repairCursor%top + 1
		if have := s.reachable(s.words[s.repairCursor], downTime); have.count() == copies-1 {
			all[have], found, s.needsRepair = append(all[have], s.repairCursor), found+1, true
		}
	}
	return all
}
