package company

import (
	"encoding/json"
	"io"

	"dmalloc/internal/core/image"
	"dmalloc/internal/core/lease"
	"dmalloc/internal/core/ordered"
	"dmalloc/internal/core/page"
	"dmalloc/message"
)

// imageVersion is that of the record of a company in an image.
const imageVersion = 1

// Image is the record of a company in an image. The pieces behind it are its state and, if it has any byte that is not
// zero, its memory.
type Image struct {
	Version     int               `json:"version"`
	Company     message.CompanyID `json:"company"`
	Allocations uint64            `json:"allocations"` // whose home is here
	Size        uint64            `json:"size"`        // bytes that they were asked for
	Pages       uint64            `json:"pages"`
	State       image.Name        `json:"-"`
	Memory      *image.Name       `json:"-"`
}

// Drawn is what the last image of a company had: the next one need not read what has not changed since. Its zero value
// is that there was none.
type Drawn struct {
	at    page.Moment
	parts map[uint64]image.Name // by their first page
}

// imagePart is how many pages the lowest trees of an image have.
const imagePart = 32

// Draw writes the snapshot as an image, and gives its name. It leaves out what is of one log, or of the processes that
// were there: the index, who led, leases; blocks that a node may have handed out from a run are allocated, and the others
// free. So owners that were at the same place draw the same, and a company that begins anew can begin with it. It may run
// beside the company's Apply.
func (s *Snapshot) Draw(sink image.Sink, drawn *Drawn) (image.Name, Image, error) {
	fail := func(err error) (image.Name, Image, error) { return image.Name{}, Image{}, err }
	plain := s.plain()
	w := &writer{stream: image.NewStream(sink)}
	plain.writeState(w)
	if w.err != nil {
		return fail(w.err)
	}
	im := Image{Version: imageVersion, Company: s.cfg.ID}
	var err error
	if im.State, err = w.stream.End(); err != nil {
		return fail(err)
	}
	ordered.Ascend(plain.records, func(r record) bool {
		if r.homed() {
			im.Allocations++
			im.Size += r.size
		}
		return true
	})
	if err := s.drawPages(sink, drawn, &im); err != nil {
		return fail(err)
	}
	l := image.ListPiece{Text: message.JSON(im), Names: []image.Name{im.State}}
	if im.Memory != nil {
		l.Names = append(l.Names, *im.Memory)
	}
	p := l.Piece()
	name := p.Name()
	return name, im, sink.Put(name, p)
}

// plain is the snapshot without what an image leaves out.
func (s *Snapshot) plain() *Snapshot {
	p := *s
	p.index, p.lead, p.leases, p.hold = 0, lead{node: message.NoNode}, lease.New(), hold{}
	p.maps = newMaps()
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

func (s *Snapshot) drawPages(sink image.Sink, drawn *Drawn, im *Image) error {
	m, next := image.NewMemory(sink), Drawn{s.pages.Moment(), map[uint64]image.Name{}}
	m.Made = func(first uint64, name image.Name) { next.parts[first] = name }
	for first, pages := range s.pages.Stretches() {
		same := s.pages.Same(first, drawn.at)
		part := uint64(0)  // the page behind the last part that was taken
		ahead := uint64(0) // and behind those that are known to be read
		for i, p := range pages {
			im.Pages++
			if i < part {
				continue
			}
			if begin := i &^ (imagePart - 1); same {
				if name, ok := drawn.parts[begin]; ok {
					taken, err := m.Part(begin, name)
					if err != nil {
						return err
					}
					if taken {
						next.parts[begin], part = name, begin+imagePart
						continue
					}
				}
			}
			if i >= ahead {
				ahead = i&^(imagePart-1) + imagePart
				s.pages.Ahead(i, ahead-i)
			}
			if err := m.Page(i, p); err != nil {
				return err
			}
		}
	}
	root, any, err := m.End()
	if err != nil {
		return err
	}
	if any {
		im.Memory = &root
	}
	*drawn = next
	return nil
}

// ParseImage reads the record of a company.
func ParseImage(p image.Piece) (im Image, err error) {
	l, err := image.ParseList(p)
	if err != nil {
		return im, err
	}
	if err := json.Unmarshal(l.Text, &im); err != nil || len(l.Names) == 0 || len(l.Names) > 2 {
		return im, message.Errorf(message.Corrupt, "a snapshot chunk is not a valid company record: %s", message.Quote(string(l.Text)))
	}
	if im.Version != imageVersion {
		return im, message.Errorf(message.Unsupported, "the snapshot stores company %s in format version %d, but this version of dmalloc reads only version %d", im.Company, im.Version, imageVersion)
	}
	im.State = l.Names[0]
	if len(l.Names) == 2 {
		im.Memory = &l.Names[1]
	}
	return im, nil
}

// WriteTo writes the company of an image as Load reads it. Without its memory all its bytes are zero: who wants to know
// what is allocated need not fetch the rest.
func (im Image) WriteTo(out io.Writer, src image.Source, memory bool) error {
	w := newWriter(out)
	err := image.Read(src, im.State, func(p []byte) error { w.bytes(p); return w.err })
	if err != nil {
		return err
	}
	if memory && im.Memory != nil {
		next := uint64(0)
		for p, err := range image.Pages(src, *im.Memory) {
			if err != nil {
				return err
			}
			w.num(p.Number-next+1, uint64(len(p.Bytes)))
			w.bytes(p.Bytes)
			if next = p.Number + 1; w.err != nil {
				return w.err
			}
		}
	}
	w.num(0)
	_, err = w.end()
	return err
}
