package past

import (
	"bytes"
	"errors"
	"iter"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/company/frame"
	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// Heap is the heap of one snapshot.
type Heap struct {
	ID     image.Name
	Record message.SnapshotRecord
	src    *chunkCache
	images []image.Name                // the root chunk of each of Record.Companies
	parts  map[message.CompanyID]*part // loaded on demand
}

// part is one company of the snapshot. Its memory is read page by page.
type part struct {
	company.SnapshotRoot
	state *company.Company // without its memory; nil until it is needed
	keys  *keytree.Stored  // nil until it is needed
}

// Open reads the manifest of a snapshot.
func Open(src image.Source, id image.Name) (*Heap, error) {
	got, err := src.Get([]image.Name{id})
	if err != nil {
		return nil, err
	}
	record, images, err := Parse(got[0])
	if err != nil {
		return nil, err
	}
	h := OpenImages(src, record, images)
	h.ID = id
	return h, nil
}

// OpenImages is Open for a snapshot whose manifest has not been stored yet. images has one name for each of record.Companies.
func OpenImages(src image.Source, record message.SnapshotRecord, images []image.Name) *Heap {
	return &Heap{
		Record: record,
		src:    newChunkCache(src),
		images: images,
		parts:  map[message.CompanyID]*part{},
	}
}

// Images lists the companies and the names of their images.
func (h *Heap) Images() iter.Seq2[message.CompanyID, image.Name] {
	return func(yield func(message.CompanyID, image.Name) bool) {
		for i, id := range h.Record.Companies {
			if !yield(id, h.images[i]) {
				return
			}
		}
	}
}

// part reads a company's root chunk.
func (h *Heap) part(id message.CompanyID) (*part, error) {
	if p := h.parts[id]; p != nil {
		return p, nil
	}
	i := slices.Index(h.Record.Companies, id)
	if i < 0 {
		return nil, message.Errorf(message.NotAllocated, "the snapshot does not contain company %s", id)
	}

	got, err := h.src.Get(h.images[i : i+1])
	if err != nil {
		return nil, err
	}
	p := new(part)
	if p.SnapshotRoot, err = company.ParseSnapshotRoot(got[0]); err != nil {
		return nil, err
	}
	h.parts[id] = p
	return p, nil
}

// view calls f with all of a company except its memory. To read that, it converts the company's image to a Raft snapshot, and loads
// it. If a bit has flipped in the loaded state, view discards it, so that the next call loads it again.
func (h *Heap) view(id message.CompanyID, f func(*company.Company)) error {
	p, err := h.part(id)
	if err != nil {
		return err
	}
	err = p.view(h.src, id, f)
	if damage, ok := errors.AsType[*integrity.Damage](err); ok {
		p.state = nil
		return message.Errorf(message.Unavailable, "%v of the snapshot's copy in this process's memory; the snapshot is not affected; try again", damage)
	}
	return err
}

// view implements Heap.view, and returns any damage that it meets.
func (p *part) view(src image.Source, id message.CompanyID, f func(*company.Company)) (err error) {
	defer integrity.Catch(&err)
	if p.state == nil {
		var b bytes.Buffer
		if err := p.WriteTo(&b, src, false); err != nil { // false: without the memory
			return err
		}
		if p.state, err = company.Load(&b, company.Config{ID: id}); err != nil {
			return err
		}
	}
	f(p.state)
	return nil
}

// load reads all of a company except its memory.
func (h *Heap) load(id message.CompanyID) error { return h.view(id, func(*company.Company) {}) }

// Find describes the allocation that holds an address.
func (h *Heap) Find(a message.Addr) (message.Allocation, error) {
	id, ok := a.Company()
	if !ok {
		return message.Allocation{}, message.Errorf(message.NotAllocated, "%s is not a heap address", a)
	}

	m := message.New(message.DUMP) // asks the company to describe the allocation at an address
	m.Company, m.Address = id, a
	var x *message.Message // the reply
	var extent company.Extent
	err := h.view(id, func(c *company.Company) {
		x = c.Read(m)
		extent, _ = c.Extent(x.Address)
	})
	if err != nil {
		return message.Allocation{}, err
	}
	return message.Allocation{Address: x.Address, Size: x.Size, State: message.Allocated, Blocks: x.Blocks, Handle: extent.Handle}, x.Err()
}

// ReadAt fills b with the data at address a (PAST1).
func (h *Heap) ReadAt(b []byte, a message.Addr) error {
	x, err := h.Find(a)
	if err != nil {
		return err
	}
	if left := x.Size - uint64(a-x.Address); uint64(len(b)) > left {
		return message.Errorf(message.OutOfBounds, "cannot read %s at %s: the allocation of %s at %s has only %s from that address on",
			message.SizeText(uint64(len(b))), a, message.SizeText(x.Size), x.Address, message.SizeText(left))
	}

	for _, k := range x.Blocks {
		// Read the part of b that this block holds.
		begin := max(a, k.Address)
		end := min(a+message.Addr(len(b)), k.Address+message.Addr(k.Size))
		if begin >= end {
			continue
		}
		p, err := h.part(k.Company)
		if err != nil {
			return err
		}
		off := uint64(k.Behind + (begin - k.Address) - k.Company.Base()) // the offset of begin in that company's memory
		if err := p.read(h.src, b[begin-a:end-a], off); err != nil {
			return err
		}
	}
	return nil
}

// read fills b with the memory of a company from an offset on. Memory that the snapshot does not store is zero.
func (p *part) read(src *chunkCache, b []byte, off uint64) error {
	clear(b)
	if p.Memory == nil {
		return nil
	}

	for len(b) > 0 {
		inPage := off % message.PageSize
		src.ahead = (int(inPage) + len(b) + message.PageSize - 1) / message.PageSize // the pages left, which the cache prefetches
		n := min(uint64(len(b)), message.PageSize-inPage)
		page, err := image.PageAt(src, *p.Memory, off/message.PageSize)
		if err != nil {
			return err
		}
		if uint64(len(page)) > inPage { // a page is stored without its trailing zeros
			copy(b[:n], page[inPage:])
		}
		b = b[n:]
		off += n
	}
	return nil
}

// Table lists the allocations from an address on, in order. The name refers to the allocation table, not to a table of keys.
func (h *Heap) Table(from message.Addr) iter.Seq2[message.Allocation, error] {
	return func(yield func(message.Allocation, error) bool) {
		for _, id := range h.Record.Companies {
			if id.Limit() <= from {
				continue
			}
			for x, err := range h.tableOf(id, from) {
				if !yield(x, err) || err != nil {
					return
				}
			}
		}
	}
}

// tableOf lists the allocations whose home is one company. An allocation's home is the company that has its first block.
func (h *Heap) tableOf(id message.CompanyID, from message.Addr) iter.Seq2[message.Allocation, error] {
	return func(yield func(message.Allocation, error) bool) {
		const batchSize = 1024
		at := max(from, id.Base())
		for {
			var all []company.Extent // the company's blocks from at on
			if err := h.view(id, func(c *company.Company) { all = c.Extents(at, batchSize) }); err != nil {
				yield(message.Allocation{}, err)
				return
			}
			for _, x := range all {
				if x.Blocks == nil { // not the home of an allocation
					continue
				}
				allocation := message.Allocation{
					Address: x.Address,
					Size:    x.Size,
					State:   x.State,
					Blocks:  x.Blocks,
					Acks:    x.Acks,
					Handle:  x.Handle,
				}
				if !yield(allocation, nil) {
					return
				}
			}
			if len(all) == 0 {
				return
			}
			at = all[len(all)-1].Address + 1 // continue with the extents that begin after this one
		}
	}
}

// Need returns the capacity that a company of the snapshot needs when it is restored.
func (h *Heap) Need(id message.CompanyID) (need uint64, err error) {
	err = h.view(id, func(c *company.Company) { need = c.Status().PageBytes })
	return need, err
}

// Capacity returns the capacity that a company had, which is an upper bound of Need. Unlike Need, it does not read all keys and
// allocations.
func (h *Heap) Capacity(id message.CompanyID) (uint64, error) {
	p, err := h.part(id)
	if err != nil {
		return 0, err
	}
	head, err := p.BeforeKeys(h.src) // the same company, with its state cut off where the keys begin
	if err != nil {
		return 0, err
	}

	// The capacity is stored at the start of the state, so stop reading after the first frame.
	var first firstFrame
	err = head.WriteTo(&first, h.src, false)       // false: without the memory
	if err != nil && !errors.Is(err, errStopped) { // firstFrame returns errStopped when it has enough
		return 0, err
	}
	return company.StoredCapacity(&first, id)
}

// firstFrame is a buffer that stops its writer after the first frame.
type firstFrame struct{ bytes.Buffer }

func (f *firstFrame) Write(p []byte) (int, error) {
	if f.Len() > frame.Max {
		return 0, errStopped
	}
	return f.Buffer.Write(p)
}

// Verify reads every chunk, and returns the bytes in pages and registers. The source has already checked the hashes, so Verify
// looks for missing chunks and invalid content.
func (h *Heap) Verify() (bytes uint64, err error) {
	for _, id := range h.Record.Companies {
		if err := h.load(id); err != nil {
			return bytes, err
		}
		p := h.parts[id]
		if p.Memory == nil {
			continue
		}

		pages := uint64(0)
		for x, err := range image.Pages(h.src, *p.Memory) {
			if err != nil {
				return bytes, err
			}
			pages++
			bytes += uint64(len(x.Bytes))
		}
		if pages != p.Pages {
			return bytes, message.Errorf(message.Corrupt, "company %s has %d pages in this snapshot, but its header declares %d", id, pages, p.Pages)
		}
	}

	for r, err := range h.Registers() {
		if err != nil {
			return bytes, err
		}
		bytes += uint64(len(r.Value))
	}
	return bytes, nil
}
