//go:build linux

package mapd

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// A slot never changes its bytes, so the heaps of a parent and its children share slots. One that no table names is swept.

const (
	copies    = 2
	stripe    = 2048            // slots in a row that go to the same nodes
	downTime  = 3 * time.Second // after which a node's copies are made again elsewhere
	fetchTime = time.Minute     // for which a program waits for nodes that are silent
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// slot is a checksum, and above it the numbers of its nodes, each one more. It is one word, so that one store changes it (MAPD1).
type slot uint64

func slotOf(sum uint32, nodes []message.NodeID) slot {
	s := slot(sum) | 1<<63
	for i, n := range nodes {
		s |= slot(n+1) << (32 + 12*i)
	}
	return s
}

func (s slot) nodes() (all []message.NodeID) {
	for i := range copies {
		if n := s >> (32 + 12*i) & 0xfff; n != 0 {
			all = append(all, message.NodeID(n-1))
		}
	}
	return all
}

func (s *heaps) useSlots(f memfile.File) error {
	b, err := f.Mapped()
	if err != nil {
		return err
	}
	s.slots = memfile.As[slot](b)
	for i := s.top(); i > 0; i-- {
		if s.slots[i] == 0 {
			s.free = append(s.free, i)
		}
	}
	return nil
}

// top, slot, answering and peer need s.mu.
func (s *heaps) top() uint32 {
	if s.slots == nil {
		return 0
	}
	return uint32(s.slots[0])
}

func (s *heaps) slot(i uint32) slot {
	if i == 0 || i > s.top() {
		return 0
	}
	return s.slots[i]
}

// answering are the nodes of a slot but for those that have been silent for longer than patience.
func (s *heaps) answering(x slot, patience time.Duration) []message.NodeID {
	return slices.DeleteFunc(x.nodes(), func(n message.NodeID) bool {
		down := s.peer(n).down.Load()
		return down != 0 && time.Since(time.Unix(0, down)) >= patience
	})
}

func (s *heaps) peer(n message.NodeID) *peer {
	if s.peers[n] == nil {
		s.peers[n] = &peer{h: s, node: n}
	}
	return s.peers[n]
}

func (s *heaps) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// strike notes that a node has lost all that it kept.
func (s *heaps) strike(node message.NodeID) {
	s.locked(func() {
		for i := s.top(); i > 0; i-- {
			if x := s.slots[i]; x != 0 {
				s.slots[i] = slotOf(uint32(x), slices.DeleteFunc(x.nodes(), func(n message.NodeID) bool { return n == node }))
			}
		}
	})
}

// take finds a free slot; 0 if there is none. s.mu is held.
func (s *heaps) take() (i uint32) {
	if s.slots == nil {
		f, err := memfile.New("dmalloc-slots", 8*maxSlots)
		if err != nil || s.useSlots(f) != nil {
			return 0
		}
		s.w.keep(keptSlots, 0, true, int(f))
	}
	if n := len(s.free); n > 0 {
		i, s.free = s.free[n-1], s.free[:n-1]
	} else if s.top() < maxSlots-1 {
		s.slots[0]++
		i = s.top()
	}
	return i
}

// candidates are the nodes that may keep a slot, those on other machines first.
func (s *heaps) candidates(i uint32) (far []*peer) {
	d := s.w.cluster.dir.Load()
	if d == nil || d.Node(s.w.self.Node) == nil {
		return nil
	}
	var near []*peer
	s.locked(func() {
		for k := range d.Nodes {
			switch n := &d.Nodes[(k+int(s.w.self.Node)+int(i/stripe))%len(d.Nodes)]; {
			case n.Gone || n.ID == s.w.self.Node || s.peer(n.ID).down.Load() != 0:
			case n.Host == d.Node(s.w.self.Node).Host:
				near = append(near, s.peer(n.ID))
			default:
				far = append(far, s.peer(n.ID))
			}
		}
	})
	return append(far, near...)
}

// spread puts a chunk to further nodes until it has enough, and returns all that have it.
func (s *heaps) spread(i uint32, data []byte, have []message.NodeID) []message.NodeID {
	for _, p := range s.candidates(i) {
		if len(have) < copies && !slices.Contains(have, p.node) && p.ask(stashPut, int(i), data, nil) == nil {
			have = append(have, p.node)
		}
	}
	return have
}

// stash answers Stash: MAPD5.
func (s *heaps) stash(h *heap, chunk uint64, data []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	var i uint32
	if _, err := s.w.cluster.client(ctx); err == nil && !s.w.leaving.Load() {
		s.locked(func() { i = s.take() })
	}
	if i != 0 {
		nodes := s.spread(i, data, nil)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.slots[i] = slotOf(crc32.Checksum(data, castagnoli), nodes); len(nodes) > 0 && h.mapped != nil {
			h.slots[chunk].Store(i)
			return nil
		}
	}
	return message.Errorf(message.OutOfMemory, "no other node can accept pages right now")
}

// load reads a slot from one of its nodes. If it cannot, final says that it never will.
func (s *heaps) load(i uint32, into []byte) (ok, final bool) {
	var x slot
	var peers []*peer
	s.locked(func() {
		x = s.slot(i)
		for _, n := range x.nodes() {
			peers = append(peers, s.peer(n))
		}
	})
	if len(peers) > 0 && peers[0].down.Load() != 0 {
		slices.Reverse(peers)
	}
	final = true
	for _, p := range peers {
		err := p.ask(stashGet, int(i), nil, into)
		if err == nil && crc32.Checksum(into, castagnoli) == uint32(x) {
			return true, false
		}
		final = final && (err == nil || errors.Is(err, unix.ECONNREFUSED))
	}
	return false, final
}

// fetch answers Fetch.
func (s *heaps) fetch(h *heap, chunk uint64) ([]byte, error) {
	var i uint32
	var nodes []message.NodeID
	s.locked(func() {
		if h.mapped != nil {
			i = h.slots[chunk].Load()
			nodes = s.slot(i).nodes()
		}
	})
	data := make([]byte, chunkSize)
	for end := time.Now().Add(fetchTime); ; time.Sleep(tickTime) {
		if ok, final := s.load(i, data); ok {
			return data, nil
		} else if final || time.Now().After(end) {
			return nil, message.Errorf(message.Lost, "the machines that stored them are down or unreachable (nodes %v)", nodes)
		}
	}
}

// sweep frees the slots that no table names. Its requests also tell which nodes answer.
func (s *heaps) sweep() {
	var dead []uint32
	drops := map[*peer][]byte{}
	s.locked(func() {
		if s.bury(); len(s.free) == int(s.top()) {
			return
		}
		live := make([]bool, s.top()+1)
		for _, h := range s.all {
			h.each(func(i uint32) { live[i%uint32(len(live))] = true })
		}
		for i := s.top(); i > 0; i-- {
			for _, n := range s.slots[i].nodes() {
				if p := s.peer(n); !live[i] {
					drops[p] = order.AppendUint32(drops[p], i)
				} else if drops[p] == nil {
					drops[p] = []byte{}
				}
			}
			if !live[i] && s.slots[i] != 0 {
				s.slots[i], dead = 0, append(dead, i)
			}
		}
	})
	for p, list := range drops {
		for first := true; (first || len(list) > 0) && p.down.Load() == 0; first = false {
			n := min(len(list)/4, maxDropped)
			_ = p.ask(stashDrop, n, list[:4*n], nil) // what stays there is written over when its slot is used again
			list = list[4*n:]
		}
	}
	s.locked(func() {
		s.free = append(s.free, dead...)
		for _, p := range s.peers {
			if p.down.Load() != 0 && p.probing.CompareAndSwap(false, true) {
				go func() { // ends with the request
					defer p.probing.Store(false)
					_ = p.ask(stashDrop, 0, nil, nil)
				}()
			}
		}
	})
}

// repair makes copies again for some of the slots that have too few. No sweep runs meanwhile.
func (s *heaps) repair() {
	type lack struct {
		slot uint32
		have []message.NodeID
	}
	var lacks []lack
	s.locked(func() {
		for i := s.top(); i > 0 && len(lacks) < stripe; i-- {
			if have := s.answering(s.slots[i], downTime); len(have) == copies-1 {
				lacks = append(lacks, lack{i, have})
			}
		}
	})
	if len(lacks) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if h, err := s.w.cluster.client(ctx); err == nil && len(s.candidates(0)) < copies {
		_, _ = h.Decided(ctx) // a node may have come
		return
	}
	data := make([]byte, chunkSize)
	for _, l := range lacks {
		if ok, _ := s.load(l.slot, data); !ok {
			continue
		}
		nodes := s.spread(l.slot, data, l.have)
		if len(nodes) < copies {
			return
		}
		s.locked(func() { s.slots[l.slot] = slotOf(uint32(s.slots[l.slot]), nodes) })
	}
}
