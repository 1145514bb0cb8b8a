package company

import (
	"cmp"

	"dmalloc/internal/core/image"
	"dmalloc/internal/core/keytree"
	"dmalloc/internal/core/lease"
	"dmalloc/internal/core/ordered"
	"dmalloc/message"
)

// Image is the root chunk of a company's image.
type Image = image.Company

// ParseImage decodes an Image.
func ParseImage(p image.Piece) (Image, error) { return image.ParseCompany(p) }

// Drawn is what the last image of a company had: the next one need not read what has not changed since. Its zero value
// is that there was none.
type Drawn struct {
	keys  keytree.Written
	pages image.WrittenPages
}

// Draw writes the snapshot as an image, and gives its name. It leaves out what is of one log, or of the processes that
// were there: the index, who led, leases; blocks that a node may have handed out from a run are allocated, and the others
// free. So owners that were at the same place draw the same, and a company that begins anew can begin with it. It may run
// beside the company's Apply.
func (s *Snapshot) Draw(sink image.Sink, drawn *Drawn) (image.Name, Image, error) {
	plain, im := s.forHeapSnapshot(), Image{Company: s.cfg.ID}
	ordered.Ascend(plain.records, func(r record) bool {
		if r.isAllocation() {
			im.Allocations++
			im.Size += r.size
		}
		return true
	})
	err := plain.writeStateChunks(sink, drawn, &im)
	if err == nil {
		im.Memory, im.Pages, err = image.WritePages(sink, s.pages, &drawn.pages)
	}
	if err != nil {
		return image.Name{}, Image{}, err
	}
	name, err := image.Put(sink, im.Piece())
	return name, im, err
}

// drawState writes everything but the pages as a stream. From format 6 on, the keys are a subtree of their own: see Image.Keys.
func (s *Snapshot) writeStateChunks(sink image.Sink, drawn *Drawn, im *Image) error {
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

// plain is the snapshot without what an image leaves out.
func (s *Snapshot) forHeapSnapshot() *Snapshot {
	p := *s
	p.index, p.leader, p.leases, p.hold = 0, leaderInfo{node: message.NoNode}, lease.New(), hold{}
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
