//go:build linux

package swap

import (
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/programs/mapd/stash"
	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// An evicted page is stored on other nodes under a number, its slot. This file allocates the slots, records each one's checksum
// and nodes in a memory file that survives a crash of the worker, chooses the nodes, and stores and loads the pages.
//
// store reserves a slot with take, sends the page to two nodes with replicate, and records the result. Its caller then writes the
// slot's number into the page's entry. load reads the page back.
//
// Two background tasks in other files do the rest. A sweep, which is a mark-and-sweep collection, frees the slots that no table
// names any more. A repair adds nodes to slots that have too few.

const (
	copies = 2     // of each stored page
	stripe = 16384 // consecutive slots that go to the same nodes
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// slot describes a stored page. The low 32 bits are its checksum, the next 24 are its nodes, and the top bit is always set. It
// is one word, so that one store changes it (SWAP3). A slot that is free, or whose page is still being sent, is 0.
type slot uint64

// nodes is a set of up to two nodes. Each is stored as its ID plus one, in 12 bits.
type nodes uint32

const nodeBits = 12

func slotOf(sum uint32, on nodes) slot { return 1<<63 | slot(on)<<32 | slot(sum) }

func (x slot) sum() uint32  { return uint32(x) }
func (x slot) nodes() nodes { return nodes(x>>32) % (1 << (copies * nodeBits)) }

// each returns the nodes, from the first that was added.
func (s nodes) each(yield func(message.NodeID) bool) {
	for ; s != 0; s >>= nodeBits {
		id := message.NodeID(s%(1<<nodeBits) - 1)
		if !yield(id) {
			return
		}
	}
}

func (s nodes) list() []message.NodeID { return slices.Collect(s.each) }

func (s nodes) count() (n int) {
	for range s.each {
		n++
	}
	return n
}

func (s nodes) has(n message.NodeID) bool { return slices.Contains(s.list(), n) }

// with returns the set with n added. It must have space for that.
func (s nodes) with(n message.NodeID) nodes { return s | nodes(n+1)<<(nodeBits*s.count()) }

// only returns the subset of the nodes for which keep is true.
func (s nodes) only(keep func(message.NodeID) bool) (rest nodes) {
	for n := range s.each {
		if keep(n) {
			rest = rest.with(n)
		}
	}
	return rest
}

// slots is the part of Heaps that knows where pages are stored. Its methods need Heaps.mu.
type slots struct {
	words        []slot         // indexed by slot number, from 1; words[0] is the highest number ever used (see top)
	free         []uint32       // unused numbers up to top; mostly descending, so that take gives a batch consecutive slots
	marks        []uint64       // during a sweep, a bit for each slot, which is set if the slot must stay
	stored       map[nodes]int  // the number of slots on each set of nodes
	stuck        map[nodes]bool // the sets to which the last repair could add no node
	peers        map[message.NodeID]*peer
	nodeLosses   int    // how often a node was found to have lost its pages; store uses it to detect a loss while it was sending
	needsSweep   bool   // some slots may be unused
	repairCursor uint32 // the slot at which the search for slots to repair continues
}

// peer is a node that stores pages for this one.
type peer struct {
	*stash.Peer
	pinging  atomic.Bool // a ping is in flight
	released atomic.Bool // it knows that all pages have returned to their programs
	silent   bool        // it was not answering when Heaps.ping last looked
}

// useSlots maps the file of slots, and rebuilds the free list and the counts from it.
func (s *slots) useSlots(f memfile.File) error {
	b, err := f.Mapped()
	if err != nil {
		return err
	}
	s.words = memfile.As[slot](b)
	s.needsSweep = true
	for i := s.top(); i > 0; i-- {
		if s.words[i] == 0 {
			s.free = append(s.free, i)
		} else if on := s.words[i].nodes(); on != 0 {
			s.stored[on]++
		}
	}
	return nil
}

// set changes slot i, and keeps the counts in s.stored up to date.
func (s *slots) set(i uint32, x slot) {
	if old := s.words[i].nodes(); old != 0 {
		s.stored[old]--
		if s.stored[old] == 0 {
			delete(s.stored, old)
		}
	}
	s.words[i] = x
	if x.nodes() != 0 {
		s.stored[x.nodes()]++
	}
}

// top returns the highest slot number that has been used.
func (s *slots) top() uint32 {
	if s.words == nil {
		return 0
	}
	return uint32(s.words[0])
}

// slot returns slot i, or 0 if there is none. i may come from a program's table, and so be invalid.
func (s *slots) slot(i uint32) slot {
	if i == 0 || i > s.top() {
		return 0
	}
	return s.words[i]
}

// reachable returns the nodes of a slot, except those that have failed to answer for at least grace.
func (s *Heaps) reachable(x slot, grace time.Duration) nodes {
	return x.nodes().only(func(n message.NodeID) bool { return !s.peer(n).Silent(grace) })
}

// staying returns the nodes of a set that count as copies: the other nodes, except those that are stopping or have failed to
// answer for at least grace.
func (s *Heaps) staying(on nodes, grace time.Duration) nodes {
	return on.only(func(n message.NodeID) bool {
		return n != s.self.Node && !s.peer(n).Leaving() && !s.peer(n).Silent(grace)
	})
}

// anyLeaving reports whether a node of a set is stopping. It may have been released already, so no new slot may rely on it.
func (s *Heaps) anyLeaving(on nodes) bool {
	return on.only(func(n message.NodeID) bool { return s.peer(n).Leaving() }) != 0
}

// peer returns the client for a node, and creates it if necessary.
func (s *Heaps) peer(n message.NodeID) *peer {
	if s.peers[n] == nil {
		s.addPeer(n, stash.Location{})
	}
	return s.peers[n]
}

// addPeer creates the client for a node whose mapd was last seen at the given location, or zero.
func (s *Heaps) addPeer(n message.NodeID, at stash.Location) {
	moved := func(before, now stash.Location) {
		if before.Session != 0 && before.Session != now.Session { // its mapd has restarted, and has lost the pages
			s.markNodeLost(n)
		}
		s.host.KeepSwap(keptPeer, uint64(n), now) // for the next worker
	}
	s.peers[n] = &peer{Peer: stash.NewPeer(s.host, n, at, moved)}
}

func (s *Heaps) restorePeer(n message.NodeID, note []byte) error {
	var at stash.Location
	err := json.Unmarshal(note, &at)
	s.addPeer(n, at)
	return err
}

// markNodeLost records that a node has lost all the pages that it stored.
func (s *Heaps) markNodeLost(node message.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodeLosses++
	s.needsSweep = true
	for i := s.top(); i > 0; i-- {
		if x := s.words[i]; x != 0 {
			rest := x.nodes().only(func(n message.NodeID) bool { return n != node })
			if rest != x.nodes() {
				s.set(i, slotOf(x.sum(), rest))
			}
		}
	}
}

// take reserves n free slots, or returns nil.
func (s *Heaps) take(n int) (taken []uint32) {
	if s.words == nil { // the first eviction creates the file
		f, err := memfile.New("dmalloc-slots", 8*stash.MaxSlots)
		if err != nil || s.useSlots(f) != nil {
			return nil
		}
		s.host.KeepSwap(keptSlots, 0, true, int(f))
	}
	if int(s.top())+n-len(s.free) >= stash.MaxSlots {
		return nil
	}

	for len(taken) < n {
		if last := len(s.free) - 1; last >= 0 {
			taken = append(taken, s.free[last])
			s.free = s.free[:last]
		} else {
			s.words[0]++ // raises top
			taken = append(taken, s.top())
		}
	}
	return taken
}

// candidates returns the nodes that may store slot i, in order of preference, those on other machines first. have is the nodes
// that already store it. With refresh, it first fetches the newest list of nodes.
func (s *Heaps) candidates(ctx context.Context, i uint32, have nodes, refresh bool) (all []*peer) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	far, near := s.host.Others(ctx, refresh)

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, group := range [][]message.Node{far, near} {
		group = slices.DeleteFunc(group, func(n message.Node) bool {
			p := s.peer(n.ID)
			return p.Silent(0) || p.Leaving()
		})
		turn := int(s.self.Node) + int(i/stripe) // differs between nodes and between stripes, which spreads the load
		for _, n := range rank(group, turn, have) {
			all = append(all, s.peer(n.ID))
		}
	}
	return all
}

// rank orders nodes for the two copies of a stripe. The first is a node that already has a copy, or else the one that turn selects
// round-robin. The rest are sorted by how few failure domains (such as zones) they share with the first (RING7).
//
// Among equally good nodes, the one that follows the first in group comes second, so it varies with the first. If only some
// nodes are equally best, turn also rotates which of these comes second.
func rank(group []message.Node, turn int, have nodes) []message.Node {
	if len(group) < 2 {
		return group
	}

	first := slices.IndexFunc(group, func(n message.Node) bool { return have.has(n.ID) })
	if first < 0 {
		first = turn % len(group)
	}

	cost := func(n message.Node) int { return ring.Crowding(n.Site(), []ring.Site{group[first].Site()}) }
	rest := slices.Concat(group[first+1:], group[:first])
	slices.SortStableFunc(rest, func(a, b message.Node) int { return cost(a) - cost(b) })
	// tied is how many are equally best, or -1 if all are.
	tied := slices.IndexFunc(rest, func(n message.Node) bool { return cost(n) > cost(rest[0]) })
	if tied > 0 {
		second := turn / len(group) % tied
		rest[0], rest[second] = rest[second], rest[0]
	}
	return slices.Insert(rest, 0, group[first])
}

// replicate stores a batch of pages on further nodes, in parallel, until they have enough copies. parts has their bytes, and
// slots their numbers. have is the nodes that already store them. It returns all nodes that have them now.
func (s *Heaps) replicate(ctx context.Context, slots []uint32, parts [][]byte, have nodes) nodes {
	const refresh = false
	rest := s.candidates(ctx, slots[0], have, refresh)
	rest = slices.DeleteFunc(rest, func(p *peer) bool { return have.has(p.Node) })
	for have.count() < copies && len(rest) > 0 {
		errs := make([]error, min(copies-have.count(), len(rest)))
		var puts sync.WaitGroup
		for i := range errs {
			puts.Go(func() { errs[i] = rest[i].Put(slots, parts...) })
		}
		puts.Wait()

		for i, err := range errs {
			if err == nil {
				have = have.with(rest[i].Node)
			}
		}
		rest = rest[len(errs):]
	}
	return have
}

// store puts the pages in parts, which have the given checksums, into new slots (SWAP5). On success it calls publish, which
// enters the slots into the heap's table. It holds outer (the heap's mutex) and s.mu during that call, because a sweep would free
// slots that no table names.
func (s *Heaps) store(
	ctx context.Context, sums []uint32, parts [][]byte, outer *sync.Mutex, publish func(slots []uint32),
) bool {
	s.mu.Lock()
	taken := s.take(len(sums))
	nodeLosses := s.nodeLosses
	s.mu.Unlock()
	if taken == nil {
		return false
	}
	on := s.replicate(ctx, taken, parts, 0) // 0 is the empty set: no node has the pages yet

	outer.Lock()
	defer outer.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	// Record the slots even after a failure, so that the next sweep frees them.
	for i, slot := range taken {
		s.set(slot, slotOf(sums[i], on))
		s.mark(slot) // protects it from a sweep that is running now
	}
	s.needsSweep = true
	// Fail if no node took the pages, if one that did is stopping, or if some node has restarted meanwhile and may have lost
	// them.
	if on == 0 || s.anyLeaving(on) || s.nodeLosses != nodeLosses {
		return false
	}
	publish(taken)
	return true
}

// load reads slots that are stored on the same nodes into a buffer. stored has their checksums and nodes. If it fails, final
// reports that trying again is useless.
func (s *Heaps) load(slots []uint32, stored []slot, into []byte) (ok, final bool) {
	peers := make([]*peer, 0, copies)
	s.mu.Lock()
	for n := range stored[0].nodes().each {
		peers = append(peers, s.peer(n))
	}
	s.mu.Unlock()

	if len(peers) > 0 && peers[0].Silent(0) { // the first node has stopped answering, so try it last
		slices.Reverse(peers)
	}
	final = true
	for _, p := range peers {
		err := p.Get(slots, into)
		if err == nil && intact(stored, into) {
			return true, false
		}
		final = final && (err == nil || errors.Is(err, unix.ECONNREFUSED)) // a wrong checksum, or the node's mapd is gone
	}
	return false, final
}

// intact reports whether each page matches the checksum in its slot.
func intact(stored []slot, pages []byte) bool {
	for i, x := range stored {
		if crc32.Checksum(pages[i*pageSize:][:pageSize], castagnoli) != x.sum() {
			return false
		}
	}
	return true
}
