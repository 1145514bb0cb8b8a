package sim

import (
	"encoding/binary"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// snapshotWorkload checks that a snapshot captures all companies at one instant (SIM14). One client increments a word in each
// company in turn, while another takes snapshots. At any instant, no word is greater than the one before it or more than 1 below
// the first, so the same must hold in each snapshot.
//
// A snapshot first freezes the writes of all companies, and then cuts each: a log entry captures the company's state, from which
// every owner builds a content-addressed tree of chunks. Here each company is cut twice, to check that both cuts agree.
//
//	freeze all ─▶ all are frozen ─▶ cut all, twice ─▶ each owner builds its chunk tree ─▶ SIM14
type snapshotWorkload struct {
	w       *world
	counter *session        // increments the words
	taker   *session        // takes the snapshots
	words   []message.Addr  // one per company
	busy    int             // operations in progress by counter and taker
	chunks  *image.MemStore // the chunks of all owners and snapshots

	// Both maps hold the hash that the first owner computed, with which buildTrees compares all later ones.
	trees    map[cut]image.Name // the whole chunk tree of a cut
	memories map[cut]image.Name // its subtree for the memory; cut.index is always 0 here, so both cuts of a freeze share an entry
	attempts uint64             // snapshots started; it also serves as the latest one's token
}

// cut identifies one company's part of a snapshot.
type cut struct {
	company message.CompanyID
	token   uint64 // identifies the snapshot
	index   uint64 // of the log entry
}

const (
	maxFreezeTime   = 150 // the longest that a company is frozen
	snapStepTimeout = 600 // for one step of a snapshot
)

// startSnapshots allocates the words and then starts both clients.
func (w *world) startSnapshots() {
	w.snapshots = &snapshotWorkload{
		w:        w,
		chunks:   image.NewMemStore(),
		trees:    map[cut]image.Name{},
		memories: map[cut]image.Name{},
		counter:  w.newSession("the counter"),
		taker:    w.newSession("the snapshot client"),
	}
	w.snapshots.allocate(1)
}

// allocate allocates a word in each company from id on, and then starts both clients.
func (s *snapshotWorkload) allocate(id int) {
	if id == len(s.w.plan.Companies) {
		s.count(0)
		s.scheduleTake()
		return
	}

	m := message.New(message.MALLOC)
	m.Size = 8
	s.busy++
	s.counter.do(message.CompanyID(id), m, noTimeout, func(r *message.Message, _ bool) {
		s.busy--
		if r.Status == message.Done { // a full company gets no word
			h := &allocation{name: "a word of the counter", size: 8, at: r.Address, blocks: r.Blocks, shared: true}
			s.w.addAllocation(h)
			s.words = append(s.words, r.Address)
		}
		s.allocate(id + 1)
	})
}

// count adds 1 to word i, and then continues with the next word, in a loop until the faults end.
func (s *snapshotWorkload) count(i int) {
	finished := s.w.now > faultsEndAt && i == 0 // stop only between two rounds
	if len(s.words) < 2 || finished {           // a single word cannot show an inconsistency between companies
		return
	}

	id, _ := s.words[i].Company()
	m := message.New(message.ADD)
	m.Address = s.words[i]
	m.Value = 1
	s.busy++
	s.counter.do(id, m, noTimeout, func(r *message.Message, _ bool) {
		s.busy--
		if r.Status != message.Done {
			s.w.fail("SIM9", "", "the counter's add at %s failed with %s: %s", s.words[i], r.Status, r.Text)
			return
		}
		s.count((i + 1) % len(s.words))
	})
}

func (s *snapshotWorkload) scheduleTake() {
	s.w.after(50+s.w.rng.Int64N(200), func() {
		if s.w.now < faultsEndAt {
			s.take()
		}
	})
}

// take follows the steps of Heap.Snap. It freezes all companies (SnapHold), cuts them while they stay frozen (SnapCaptureHeld),
// and cuts them again, which also unfreezes them (SnapCapture). If a step fails in any company, the attempt fails.
func (s *snapshotWorkload) take() {
	s.attempts++
	token := s.attempts
	s.busy++
	done := func(ok bool) {
		s.busy--
		if ok {
			s.w.count(statSnapshotTaken)
			s.check(token)
		}
		s.scheduleTake()
	}

	if s.w.cfg.planted == cutEarly { // the planted bug cuts each company as soon as it is frozen, without waiting for the others
		captured := gather(len(s.words), done) // calls done once every company has reported
		for _, at := range s.words {
			s.step(at, token, message.SnapHold, func(ok bool) {
				s.step(at, token, message.SnapCapture, func(also bool) { captured(ok && also) })
			})
		}
		return
	}

	s.all(token, message.SnapHold, func(ok bool) {
		if !ok {
			s.all(token, message.SnapRelease, func(bool) { done(false) })
			return
		}
		s.all(token, message.SnapCaptureHeld, func(ok bool) {
			if !ok {
				s.all(token, message.SnapRelease, func(bool) { done(false) })
				return
			}
			s.all(token, message.SnapCapture, done)
		})
	})
}

// all runs a step in all companies.
func (s *snapshotWorkload) all(token, step uint64, end func(ok bool)) {
	if len(s.words) == 0 {
		end(false)
		return
	}
	done := gather(len(s.words), end)
	for _, at := range s.words {
		s.step(at, token, step, done)
	}
}

// step runs one step of a snapshot in the company of an address.
func (s *snapshotWorkload) step(at message.Addr, token, step uint64, end func(ok bool)) {
	id, _ := at.Company()
	m := message.New(message.SNAP)
	m.Token = token
	m.Value = step
	if step == message.SnapHold {
		m.Length = maxFreezeTime
	}
	s.taker.do(id, m, snapStepTimeout, func(r *message.Message, _ bool) {
		holdExpired := r != nil && r.Status == message.Stale && step != message.SnapRelease
		if holdExpired && s.w.cfg.planted == cutLate { // the planted bug freezes the company again, and carries on
			s.step(at, token, message.SnapHold, func(bool) { s.step(at, token, step, end) })
			return
		}
		end(succeeded(r))
	})
}

// buildTrees builds the chunk trees for an entry's cuts, each of which is a Moment. All owners must build the same tree, and a
// second cut during one freeze must capture the same memory. A Name is the hash of a tree.
func (o *owner) buildTrees(all []company.Moment) {
	s := o.g.w.snapshots
	for _, m := range all {
		name, im, err := m.WriteChunks(s.chunks, &o.treeCache)
		m.End() // releases the captured state
		if err != nil {
			o.g.w.fail("SIM14", "", "node %s cannot build the chunk tree of company %s: %v", o.n.id, o.g.id, err)
			return
		}

		var memory image.Name
		if im.Memory != nil {
			memory = *im.Memory
		}
		if o.g.w.cfg.planted == indexInSnapshot { // the planted bug makes the hash depend on the entry
			binary.LittleEndian.PutUint64(memory[:], o.applied)
		}

		c := cut{o.g.id, m.Token, o.applied}
		if !matchesFirst(s.trees, c, name) {
			o.g.w.fail("SIM14", "", "node %s built a different chunk tree for company %s at entry %d than the first node that built one",
				o.n.id, o.g.id, o.applied)
		}
		c.index = 0 // all cuts of one freeze share an entry in memories
		if !matchesFirst(s.memories, c, memory) {
			o.g.w.fail("SIM14", "",
				"company %s was held for snapshot %d, but node %s captured different bytes at entry %d than an earlier capture",
				o.g.id, m.Token, o.n.id, o.applied)
		}
	}
}

// matchesFirst records the first name for a cut, and reports whether name equals it.
func matchesFirst(all map[cut]image.Name, c cut, name image.Name) bool {
	first, ok := all[c]
	if !ok {
		all[c] = name
		return true
	}
	return first == name
}

// check verifies that the words in a snapshot are consistent with a single instant (SIM14).
func (s *snapshotWorkload) check(token uint64) {
	var all []uint64
	for _, at := range s.words {
		id, _ := at.Company()
		memory, ok := s.memories[cut{company: id, token: token}]
		if !ok {
			s.w.fail("SIM14", "", "company %s was cut for snapshot %d, but no node captured it", id, token)
			return
		}
		n, err := s.read(memory, uint64(at-id.Base()))
		if err != nil {
			s.w.fail("SIM14", "", "cannot read company %s from snapshot %d: %v", id, token, err)
			return
		}
		all = append(all, n)
	}

	// The words must not increase from one to the next, and the last may be at most 1 behind the first.
	descending := slices.IsSortedFunc(all, func(x, y uint64) int { return int(int64(y - x)) })
	if !descending || all[0] > all[len(all)-1]+1 {
		s.w.fail("SIM14", "", "snapshot %d is inconsistent: the counters never held %v at the same time", token, all)
	}
}

// read returns the word at an offset in a company's captured memory.
func (s *snapshotWorkload) read(memory image.Name, off uint64) (uint64, error) {
	if memory == (image.Name{}) { // all bytes are zero
		return 0, nil
	}
	page, err := image.PageAt(s.chunks, memory, off/message.PageSize)
	var word [8]byte
	if at := off % message.PageSize; uint64(len(page)) > at {
		copy(word[:], page[at:])
	}
	return binary.LittleEndian.Uint64(word[:]), err
}
