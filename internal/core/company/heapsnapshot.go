package company

import (
	"cmp"
	"io"

	"dmalloc/internal/core/company/frame"
	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/leases"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// This file writes a company's part of a heap snapshot, the kind of snapshot that users take and restore. It encodes the state as a
// Raft snapshot does (snapshot.go), but stores it as a tree of chunks that are named by their hashes, so that successive snapshots
// share what has not changed. internal/core/snapshots/image defines the chunks, which it calls pieces.

// SnapshotRoot is the root chunk of a company in a heap snapshot.
type SnapshotRoot = image.Company

// ParseSnapshotRoot decodes a SnapshotRoot.
func ParseSnapshotRoot(p image.Piece) (SnapshotRoot, error) { return image.ParseCompany(p) }

// StoredCapacity returns the capacity in a company's encoded state, rounded up to whole pages. It reads only the start of in.
func StoredCapacity(in io.Reader, id message.CompanyID) (uint64, error) {
	c, r := New(Config{ID: id}), &reader{in: frame.NewReader(in)}
	c.loadHead(r)
	return c.pageBudget(), r.err
}

// ChunkCache caches the chunks of the previous WriteChunks, so that the next one reads only what has changed. The zero value is empty.
type ChunkCache struct {
	keys  keytree.Written
	pages image.WrittenPages
}

// WriteChunks writes the company's part of a heap snapshot as a chunk tree, and returns the root. It omits what is specific to one
// log or to running processes, such as the index, the leader and leases. Preallocated blocks that a node may have handed out become
// allocated, and the others free. So owners at the same index write the same tree, and a restored company can start from it.
// WriteChunks may run concurrently with Apply.
func (s *Snapshot) WriteChunks(sink image.Sink, cache *ChunkCache) (image.Name, SnapshotRoot, error) {
	plain := s.forHeapSnapshot()
	root := SnapshotRoot{Company: s.cfg.ID}
	ordered.Ascend(plain.records, func(r record) bool {
		if r.isAllocation() {
			root.Allocations++
			root.Size += r.size
		}
		return true
	})

	err := plain.writeStateChunks(sink, cache, &root)
	if err == nil {
		root.Memory, root.Pages, err = image.WritePages(sink, plain.pages, &cache.pages)
	}
	if err != nil {
		return image.Name{}, SnapshotRoot{}, err
	}

	name, err := image.Put(sink, root.Piece())
	return name, root, err
}

// writeStateChunks writes everything but the pages as a stream. From format 6 on, the keys are a subtree: see SnapshotRoot.Keys.
func (s *Snapshot) writeStateChunks(sink image.Sink, cache *ChunkCache, root *SnapshotRoot) error {
	stream := image.NewStream(sink)
	w := &writer{out: stream, stream: stream}
	var parts []image.Name
	// add takes the results of a call that has written one part. It collects the part's root, and keeps the first error.
	add := func(name image.Name, err error) {
		parts = append(parts, name)
		w.err = cmp.Or(w.err, err)
	}

	// The subtree of keys interrupts the stream, so the state has three parts: before the keys, the keys, and after them.
	// writeState calls w.keys when it reaches the keys. oneStream selects the layout of format 5, in which they stay in the
	// stream.
	if !s.oneStream && s.keys.Len() > 0 {
		root.Keys = uint64(s.keys.Len())
		w.keys = func() {
			add(stream.End())
			add(s.keys.Write(sink, &cache.keys))
			*stream = *image.NewStream(sink)
		}
	}
	s.writeState(w)
	add(stream.End())

	// Several parts are joined by a list. Either way, the last name is then the root of the state.
	if w.err == nil && len(parts) > 1 {
		add(image.Put(sink, image.ListPiece{Names: parts}.Piece()))
	}
	root.State = parts[len(parts)-1]
	return w.err
}

// forHeapSnapshot returns a copy of s without the state that a heap snapshot omits.
func (s *Snapshot) forHeapSnapshot() *Snapshot {
	p := s.replicated()
	p.index = 0
	p.leader = leaderInfo{node: message.NoNode}
	p.leases = leases.New()
	p.freeze = writeFreeze{}
	p.omitScratch()
	p.maps = newMaps()
	p.evicted = nil
	p.omitPendingNames()
	p.omitRuns()
	p.moveSerialsToTags()
	return p
}

// omitRuns removes the runs (run.go) from a copy of a snapshot, and resolves their unclaimed blocks, x.blocks[x.next:]. Those before
// x.end are open: a node may have handed them out, so they become ordinary allocations, unless a client has freed them already
// (dropped). Those from x.end on cannot have an owner, and are freed.
func (s *Snapshot) omitRuns() {
	runs := s.runs
	s.runs = ordered.NewChecked(ofRuns, runLess, (*run).checksum)
	s.settled = ordered.NewChecked(ofRuns, settledLess, settledSession.checksum)
	s.lastRun = 0
	if runs.Len() == 0 {
		return
	}

	s.records = ordered.Clone(s.records)
	ordered.Ascend(runs, func(x *run) bool {
		for i, at := range x.blocks[x.next:] {
			r, _ := s.records.Get(record{at: at})
			if i+x.next >= x.end || r.mark == dropped {
				s.records.Delete(r)
				continue
			}
			r.mark = noMark
			s.records.ReplaceOrInsert(r)
		}
		return true
	})
}

// omitScratch removes the heaps of jobs (scratch mappings). Their pages are saved only on request, so the company's copy is
// incomplete. The trees are cloned before they are changed, because s shares them with the snapshot that it was copied from.
func (s *Snapshot) omitScratch() {
	s.maps.Each(0, func(x *message.Mapping) bool {
		if off := uint64(x.Address - s.cfg.Base); x.Scratch() {
			s.records = ordered.Clone(s.records)
			s.tags = s.tags.clone()
			s.records.Delete(record{at: uint32(off / message.Alignment)})
			s.tags.End(uint32(off / message.Alignment)) // removes its name
			s.pages = s.pages.Without(off/message.PageSize, uint64(x.Pages()))
		}
		return true
	})
}
