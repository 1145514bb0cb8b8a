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

// SnapshotRoot is the root chunk of a company in a heap snapshot.
type SnapshotRoot = image.Company

// ParseSnapshotRoot decodes a SnapshotRoot.
func ParseSnapshotRoot(p image.Piece) (SnapshotRoot, error) { return image.ParseCompany(p) }

// StoredCapacity returns the capacity that a company had, which its held pages did not exceed. It reads only the start of in.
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

// WriteChunks writes the company's part of a heap snapshot as a chunk tree, and returns the root. It omits what is specific to one log or to
// running processes, such as the index, the leader and leases. Preallocated blocks that a node may have handed out become allocated,
// and the others free. So owners at the same index write the same tree, and a restored company can start from it. WriteChunks may run
// concurrently with Apply.
func (s *Snapshot) WriteChunks(sink image.Sink, drawn *ChunkCache) (image.Name, SnapshotRoot, error) {
	plain, im := s.forHeapSnapshot(), SnapshotRoot{Company: s.cfg.ID}
	ordered.Ascend(plain.records, func(r record) bool {
		if r.isAllocation() {
			im.Allocations++
			im.Size += r.size
		}
		return true
	})
	err := plain.writeStateChunks(sink, drawn, &im)
	if err == nil {
		im.Memory, im.Pages, err = image.WritePages(sink, plain.pages, &drawn.pages)
	}
	if err != nil {
		return image.Name{}, SnapshotRoot{}, err
	}
	name, err := image.Put(sink, im.Piece())
	return name, im, err
}

// writeStateChunks writes everything but the pages as a stream. From format 6 on, the keys are a subtree: see SnapshotRoot.Keys.
func (s *Snapshot) writeStateChunks(sink image.Sink, drawn *ChunkCache, im *SnapshotRoot) error {
	stream := image.NewStream(sink)
	w := &writer{out: stream, stream: stream}
	var parts []image.Name
	add := func(name image.Name, err error) { parts, w.err = append(parts, name), cmp.Or(w.err, err) }
	if !s.oneStream && s.keys.Len() > 0 {
		im.Keys = uint64(s.keys.Len())
		w.keys = func() {
			add(stream.End())
			add(s.keys.Write(sink, &drawn.keys))
			*stream = *image.NewStream(sink)
		}
	}
	s.writeState(w)
	if add(stream.End()); w.err == nil && len(parts) > 1 {
		add(image.Put(sink, image.ListPiece{Names: parts}.Piece()))
	}
	im.State = parts[len(parts)-1]
	return w.err
}

// forHeapSnapshot returns a copy of s without the state that a heap snapshot omits.
func (s *Snapshot) forHeapSnapshot() *Snapshot {
	p := *s
	p.index, p.leader, p.leases, p.hold = 0, leaderInfo{node: message.NoNode}, leases.New(), hold{}
	p.omitScratch()
	p.maps, p.evicted = newMaps(), nil
	p.omitPendingNames()
	p.runs, p.settled, p.lastRun = ordered.New(runLess), ordered.New(settledLess), 0
	if s.runs.Len() == 0 {
		return &p
	}
	p.records = ordered.Clone(p.records)
	ordered.Ascend(s.runs, func(x *run) bool {
		for i, at := range x.blocks[x.next:] {
			r, _ := s.records.Get(record{at: at})
			if i+x.next >= x.end || r.mark == dropped {
				p.records.Delete(r)
				continue
			}
			r.mark = noMark
			p.records.ReplaceOrInsert(r)
		}
		return true
	})
	return &p
}

// omitScratch removes the heaps of jobs, of which the company has only the pages that somebody has asked for.
func (s *Snapshot) omitScratch() {
	ordered.Ascend(s.maps, func(x *message.Mapping) bool {
		if off := uint64(x.Address - s.cfg.Base); x.Scratch() {
			s.records, s.tags = ordered.Clone(s.records), s.tags.clone()
			s.records.Delete(record{at: uint32(off / message.Alignment)})
			s.tags.End(uint32(off / message.Alignment))
			s.pages = s.pages.Without(off/message.PageSize, uint64(x.Pages()))
		}
		return true
	})
}
