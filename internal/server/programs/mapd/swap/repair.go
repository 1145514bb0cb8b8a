//go:build linux

package swap

import (
	"context"
	"maps"
	"slices"
	"time"

	"dmalloc/internal/server/programs/mapd/stash"
	"dmalloc/message"
)

// Each evicted page is stored in a slot, which should have copies on two other nodes (SWAP5). This file restores that when a
// node fails or stops. ping watches the nodes, and repair copies the slots that have too few copies to further nodes. A stopping
// node is asked to wait until then (SWAP7). If no other node accepts a slot, this node stores it.
//
// Slots are handled in groups that are stored on the same nodes. A variable named on is such a set of nodes, and s.stored counts
// the slots on each set. s.staying(on, grace) returns the nodes of the set whose copies count: it leaves out this node, nodes that
// are stopping (Leaving), and nodes that have been silent for the time grace. Two terms describe a set:
//
//	safe    some other node of the set answers, and is not stopping
//	local   this node is in the set
//
// A local copy is the last resort. A set that is not safe should get one, and a set that is safe should give it up.

const (
	downTime    = 3 * time.Second // after this time, an unreachable node's pages are replicated elsewhere
	repairPages = 1 << 14         // per round
)

// ping finds out which nodes answer, and which are stopping. Once all pages have returned to their programs (s.recalled), it
// instead releases the nodes.
func (s *Heaps) ping() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.host.Leaving() { // the node may have been restarted before mapd could stop
		s.recalling = false
		s.recalled = false
	}

	for _, p := range s.peers {
		if p.Silent(0) != p.silent { // Silent(0): its latest request has failed
			p.silent = !p.silent
			s.needsSweep = true
		}

		// Contact the node only if it is to be released, if its state may be about to change, or if any page is stored at all.
		recalled := s.recalled
		slotsInUse := len(s.free) < int(s.top()) // top is the highest slot number ever used
		needed := recalled || p.silent || p.Leaving() || slotsInUse
		if needed && p.pinging.CompareAndSwap(false, true) {
			go func() { // ends with its requests
				defer p.pinging.Store(false)
				if recalled {
					p.Release()
				} else {
					s.check(p)
				}
				p.released.Store(recalled) // RecallFitting waits for this
			}()
		}
	}
}

// check pings a node. If the node is stopping, check tells it whether it has to wait.
func (s *Heaps) check(p *peer) {
	p.Ping()
	switch {
	case !p.Leaving() || p.Silent(0): // it is not stopping, or does not answer
	case s.needs(p.Node):
		p.AskForTime()
	default:
		p.Release()
	}
}

// needs reports whether a stopping node has the last copy of a slot, or a copy that can still move elsewhere: SWAP7.
func (s *Heaps) needs(n message.NodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for on := range s.stored { // each set of nodes that has slots
		if !on.has(n) {
			continue
		}
		if !s.stuck[on] { // a repair may still copy these slots elsewhere
			return true
		}
		lastCopy := s.staying(on, 0) == 0 && !on.has(s.self.Node)
		if lastCopy {
			return true
		}
	}
	return false
}

// Copies returns the size of the stored pages, by their number of copies on other nodes that answer and are not stopping.
func (s *Heaps) Copies() (bytes [copies + 1]uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for on, slots := range s.stored {
		bytes[s.staying(on, 0).count()] += uint64(slots) * pageSize
	}
	return bytes
}

// repair makes one round: it finds the sets with too few copies, and copies up to repairPages of their slots to further nodes. No
// sweep (which frees unused slots) runs meanwhile.
func (s *Heaps) repair() {
	s.mu.Lock()
	underReplicated := slices.DeleteFunc(slices.Collect(maps.Keys(s.stored)), func(on nodes) bool {
		return s.recalling || s.staying(on, downTime).count() == copies // during a recall, nothing is worth repairing
	})
	s.mu.Unlock()

	ctx := context.Background()
	stuck := map[nodes]bool{} // the sets that this round cannot improve; needs reads them
	if len(underReplicated) > 0 {
		// Find the nodes that could take a copy. If there are too few, fetch the newest list of nodes, and look again.
		targets := s.candidates(ctx, 0, 0, false) // for any slot, without a refresh
		if len(targets) < copies {
			targets = s.candidates(ctx, 0, 0, true)
		}

		var movable []nodes
		for _, on := range underReplicated {
			stuck[on] = !s.movable(on, targets)
			if !stuck[on] {
				movable = append(movable, on)
			}
		}

		for on, all := range s.find(movable) {
			buffer := make([]byte, stash.MaxPages*pageSize)
			for slots := range slices.Chunk(all, stash.MaxPages) {
				stuck[on] = !s.move(ctx, on, slots, buffer[:len(slots)*pageSize])
				if stuck[on] {
					break
				}
			}
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.stuck = stuck
}

// movable reports whether move could improve the slots on a set of nodes. targets are the nodes that could take a copy.
func (s *Heaps) movable(on nodes, targets []*peer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	safe := s.staying(on, 0) != 0           // another node has a copy, answers, and is not stopping
	local := on.has(s.self.Node)            // this node has a copy
	if s.reachable(slotOf(0, on), 0) == 0 { // none of the nodes answers
		return false // there is nothing to copy
	}
	if safe == local {
		return true // with both, this node can drop its copy; with neither, it must take one
	}
	return slices.ContainsFunc(targets, func(p *peer) bool { return !on.has(p.Node) })
}

// find returns up to repairPages slots that are stored on the given sets of nodes. Each call continues where the last one
// stopped.
func (s *Heaps) find(sets []nodes) map[nodes][]uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[nodes][]uint32{}
	found := 0
	steps := 0
	top := s.top()
	for len(sets) > 0 && steps < int(top) && found < repairPages {
		s.repairCursor = s.repairCursor%top + 1 // slots are numbered from 1 to top
		if on := s.words[s.repairCursor].nodes(); slices.Contains(sets, on) {
			all[on] = append(all[on], s.repairCursor)
			found++
		}
		s.pause(&steps) // releases s.mu now and then
	}
	return all
}

// move copies slots, which are stored on the nodes in from, to further nodes. pages is a buffer for their contents. It reports
// whether it has changed where the slots are stored. This node stores them only for as long as no other has them (SWAP7).
//
// It reads the pages, copies them to other nodes, adds a local copy if the result is not safe, and records the new set. Only then
// does it drop a local copy that is no longer needed.
func (s *Heaps) move(ctx context.Context, from nodes, slots []uint32, pages []byte) bool {
	s.mu.Lock()
	stored := make([]slot, len(slots)) // the checksum and the nodes of each slot
	have := s.staying(from, downTime)  // the copies that still count
	nodeLosses := s.nodeLosses         // to notice a node that loses its pages during the move
	for i, slot := range slots {
		stored[i] = s.words[slot]
	}
	s.mu.Unlock()
	if stored[0].nodes() != from { // one of the nodes has restarted since find
		return false
	}

	if ok, _ := s.load(slots, stored, pages); !ok {
		return false
	}
	to := s.replicate(ctx, slots, [][]byte{pages}, have) // have, and the nodes that have accepted a copy

	s.mu.Lock()
	var own *peer                  // this node's own store of pages; set only if a local copy may be added or dropped
	safe := s.staying(to, 0) != 0  // another node has a copy, answers, and is not stopping
	local := from.has(s.self.Node) // this node has a copy
	if local || !safe {
		own = s.peer(s.self.Node)
	}
	s.mu.Unlock()
	switch {
	case safe && (to != have || local):
		// Another node has a copy, and there is either a new one to record or a local one to drop.
	case !safe && !local && to.count() < copies:
		// No other node can be relied on, so store a copy on this one.
		if own.Put(slots, pages) != nil {
			return false
		}
		to = to.with(own.Node)
	default: // the set has not improved
		return false
	}

	// Record the new nodes, unless one may have lost its pages or been released meanwhile.
	s.mu.Lock()
	valid := s.nodeLosses == nodeLosses && !s.anyLeaving(to)
	for i := 0; valid && i < len(slots); i++ {
		s.set(slots[i], slotOf(stored[i].sum(), to))
	}
	s.mu.Unlock()
	if valid && local {
		_ = own.Drop(slots) // what remains is overwritten when its slot is reused
	}
	return valid
}
