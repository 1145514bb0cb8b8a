package company

import (
	"math"

	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/message"
)

// This file builds the heap map, the picture of a company's blocks and holes that viewers draw (internal/core/observe/heapmap). It has
// nothing to do with memory that programs map. The work has two steps, so that it does not delay entries: Company.MapSource captures
// the state quickly, and MapSource.Map walks it later.

// MapSource is what a heapmap.Map is built from: a company's extents at one instant.
type MapSource struct {
	figures heapmap.Map             // the totals, without the ranges
	extents *Company                // from cloneExtents
	heads   map[message.Addr][]byte // the first bytes of each block, if the heap is small
}

// MapSource captures the extents in bounded time. Like Snapshot, it needs exclusive access to the company.
func (c *Company) MapSource() *MapSource {
	return &MapSource{
		figures: heapmap.Map{
			Allocations: c.count,
			TableBytes:  c.Stored(),
			LargestFree: c.largestAllocation(latestRules),
			Last:        c.lastOperation,
		},
		extents: c.cloneExtents(),
		heads:   c.heads(),
	}
}

// cloneExtents returns, in constant time, a company that has only c's configuration, records, links and names.
func (c *Company) cloneExtents() *Company {
	return &Company{
		cfg:     c.cfg,
		records: ordered.Clone(c.records),
		links:   ordered.Clone(c.links),
		tags:    c.tags.clone(),
	}
}

// maxHeadScan bounds the records that heads visits. Arenas and preallocated blocks can far outnumber the allocations.
const maxHeadScan = 1 << 16

// heads returns the first bytes of the blocks of a small heap. It omits those that a READ would have to wait for, because a
// viewer must not revoke leases or resolve transactions. It omits protected memory, too, because every role may view the heap.
func (c *Company) heads() map[message.Addr][]byte {
	if c.count > heapmap.SmallHeap || c.records.Len() > maxHeadScan {
		return nil
	}

	heads := map[message.Addr][]byte{}
	ordered.Ascend(c.records, func(r record) bool {
		if r.isAllocation() {
			m := message.New(message.READ)
			// The READ names no caller, and fails in the cases above, so they need no checks here.
			m.Address = c.addr(r.at)
			m.Size = min(c.backed(r), heapmap.HeadSize)
			if a := c.Read(m); a.Status == message.Done {
				heads[m.Address] = a.Data
			}
		}
		return true
	})
	return heads
}

// Map walks all records. It may run concurrently with Apply.
func (s *MapSource) Map() heapmap.Map {
	c := s.extents
	m := s.figures
	b := heapmap.NewBuilder(heapmap.MaxRanges)

	end := c.cfg.firstAddr() // where the previous record ends
	tag := c.nextName(0)     // the tags are in address order too, so they are walked alongside the records
	ordered.Ascend(c.records, func(r record) bool {
		x := c.rangeOf(r)
		if gap := uint64(x.Address - end); gap > 0 {
			b.Add(heapmap.Range{Address: end, Length: gap, Contents: heapmap.Contents{Holes: 1, HoleBytes: gap}})
		}

		if tag.At < r.at {
			tag = c.nextName(r.at)
		}
		if tag.At == r.at && tag.Wait == waitNone { // a name is shown only once the directory has confirmed it
			x.Name = tag.Name
		}
		// TableBytes begins as all stored bytes. Subtracting every record that is not an arena leaves the bytes of the tables.
		if r.state != message.Tabled {
			m.TableBytes = remaining(m.TableBytes, c.backed(r))
		}

		x.Head = s.heads[x.Address]
		b.Add(x)
		end = x.End()
		return true
	})
	m.Ranges = b.Ranges()
	return m
}

// nextName returns the first tag at or after a position, or a tag without a name at the end of the window.
func (c *Company) nextName(from uint32) nameTag {
	next := nameTag{At: math.MaxUint32}
	c.tags.Each(from, func(x nameTag) bool {
		next = x
		return false
	})
	return next
}

// rangeOf describes a record for the heap map.
func (c *Company) rangeOf(r record) heapmap.Range {
	x := heapmap.Range{Address: c.addr(r.at), Length: block.Footprint(r.size)}
	switch {
	case r.state == message.Tabled: // an arena
		x.ArenaBytes = x.Length
	case r.state == message.Reserved || !r.live(): // a block that has no owner yet
		x.ReservedBytes = x.Length
	default:
		x.State = r.state
		x.Blocks = 1
		x.BlockBytes = c.backed(r)
		if r.linked() { // the allocation spans companies
			link := c.linkAt(r.at)
			x.Home, x.Parts = link.start, link.blocks
		}
	}
	return x
}

// noteChange remembers an operation that took effect at a, for the heap map to show as the latest. It ignores the operations that
// change neither blocks nor their bytes.
func (c *Company) noteChange(op message.Op, a message.Addr) {
	switch op {
	case message.LEASE, message.RELEASE, message.EXPIRE, message.MAP, message.TAG:
	default:
		c.lastOperation = heapmap.Change{Operation: op.Spec().LogText, Address: a, Index: c.index}
	}
}
