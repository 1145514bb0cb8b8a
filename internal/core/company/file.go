package company

import (
	"dmalloc/block"
	"dmalloc/internal/core/programs/coherence"
	"dmalloc/message"
)

// A mapping can be a POSIX shared memory object (message.File). Such an object is resized in place, so it is created with free
// addresses after it, and other allocations use those addresses last.
//
// Here "File" always means such an object. A mapping has its File's attributes, such as the size that programs see. Its members
// are the nodes whose programs use it, and the pages that those programs may hold are lent to them (mapping.go).

// followsFile reports whether a is the first page after a File. takeAddresses avoids such pages, which the File needs to grow.
func (c *Company) followsFile(a message.Addr) bool {
	x := c.Mapping(a - message.PageSize)
	return x != nil && x.File != nil
}

// fileStep applies two steps of MAP, which m.Value selects. MapCreate allocates one page for a new, empty File, and MapChange
// changes an existing one. s is the decoded data of m.
func (c *Company) fileStep(e *entry, m *message.Message, s message.MapStep) Result {
	if s.File == nil || s.Member.Node >= message.MaxNodes {
		return *wrong("MAP at %s lacks the attributes of the shared memory object, or names an invalid node", m.Address)
	}
	if m.Value == message.MapChange {
		return c.changeFile(e, m, s)
	}

	if c.maps.Len() >= e.Weight*message.MaxMappings {
		return refuse(message.OutOfMemory, "company %s has %d mappings, as many as it can have; unmap some",
			c.cfg.ID, c.maps.Len())
	}
	if !c.fits(e, message.PageSize) {
		return c.outOfMemory(e, message.PageSize)
	}
	a, ok := c.space.TakeWithHeadroom(c.cfg.Capacity) // one page, with free addresses after it to grow into
	if !ok {
		return c.outOfMemory(e, message.PageSize)
	}

	if !e.rules.scratchMappings { // a Reserve would make the mapping the heap of a job, which older formats lack
		s.File.Reserve = 0
	}
	if !e.rules.sparseMappings {
		s.File.Span = 0
		s.File.Job = 0
	}
	c.insertRecord(record{at: c.at(a), state: message.Allocated, size: message.PageSize, serial: c.issueSerial(e)}, nil)
	return c.storeFile(e, m, coherence.Create(a, e.index, s.Member.Node, *s.File))
}

// changeFile applies MapChange, which changes the attributes of a File, and resizes its allocation in place.
func (c *Company) changeFile(e *entry, m *message.Message, s message.MapStep) Result {
	old, refused := c.mappingFor(e, m, s)
	if refused != nil {
		return *refused
	}
	// x is the mapping after the change, which may be applied only if programs hold no pages from the offset recall on.
	x, recall := coherence.Change(old, *s.File)
	if x == old { // there is nothing to change
		return mappingResult(x)
	}

	off := c.off(x.Address)
	oldFileSize, newFileSize := old.Attributes().Size, x.File.Size
	oldFootprint, newFootprint := block.Footprint(old.Size), block.Footprint(x.Size)
	kept := min(oldFileSize, newFileSize) // the bytes that keep their contents

	// The allocation can grow only into the free pages that follow it.
	next, _ := c.space.Contains(x.Address + message.Addr(oldFootprint))
	maxFootprint := oldFootprint + next.Size&^pageMask
	grows := newFootprint > oldFootprint
	switch {
	case coherence.Exhausted(old): // each change uses up an epoch number, and the last ones are reserved for the members to leave
		return refuse(message.OutOfMemory, "the shared memory at %s has been changed too often; stop its programs, and run `unmap %s`",
			x.Address, x.Address)
	case grows && !c.fits(e, newFootprint-oldFootprint), x.Scratch() && x.Size > x.Reserve:
		// The company is full, or the heap of a job would outgrow the size that it reserved.
		return refuse(message.OutOfMemory, "cannot grow the shared memory at %s by %s: its company %s has %s free; free some memory, or start the cluster with a larger `--memory`",
			x.Address, message.SizeText(newFootprint-oldFootprint),
			c.cfg.ID, message.SizeText(c.largestAllocation(e.rules)))
	case newFootprint > maxFootprint:
		return refuse(message.OutOfMemory, "cannot grow the shared memory at %s to %s: the next allocation limits it to %s; copy it to a new object",
			x.Address, message.SizeText(newFileSize), message.SizeText(maxFootprint))
	}

	// Nobody may be using the bytes from the new end on. The range includes at least the allocation's last byte, because leases and
	// transactions on the last page depend on the size.
	last := min(kept, old.Size-1)
	if refused := c.checkLocksAndLeases(&message.Message{Op: m.Op}, off+last, old.Size-last); refused != nil {
		return *refused
	}
	if refused := c.checkLoans(m.Op, off+recall, old.Size-recall, message.NotLent); refused != nil {
		return *refused
	}

	// Resize the allocation. The bytes that are cut off, or that become part of the file, must read as zero.
	if oldFileSize != newFileSize {
		c.pages.Zero(off+kept, oldFootprint-kept)
	}
	r, _ := c.recordContaining(x.Address)
	if !c.space.Resize(c.extentOf(r), newFootprint) {
		c.noteDefect("COMPANY1: cannot resize %s", c.extentOf(r))
	}
	c.used = c.used - r.size + x.Size
	c.charged = c.charged - oldFootprint + newFootprint
	r.size = x.Size
	c.records.ReplaceOrInsert(r)
	return c.storeFile(e, m, x)
}

// storeFile stores a new or changed mapping, and reports the change.
func (c *Company) storeFile(e *entry, m *message.Message, x *message.Mapping) Result {
	e.Mapped = true
	c.maps.Put(x)
	c.logChange(e, m, x.Address, x.Size)
	return mappingResult(x)
}
