package company

import (
	"maps"
	"slices"

	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// ScrubPosition is how far a pass of Scrub has come. The zero value starts a pass. The directory's scrub uses it too.
type ScrubPosition struct {
	Part int // the structure that is being checked

	// Each structure uses some of these for the position within it. They are zero at the start of a part.
	Number uint64
	Key    []byte
	Item   any
}

// scrubPart is Scrub for one structure.
type scrubPart func(at *ScrubPosition, bytes int) (done bool)

// Scrub checks about the given number of bytes of the state, and advances at. It reports whether that has completed the pass. It
// changes nothing, and the state may change between two calls. On damage it calls integrity.Fail.
func (c *Company) Scrub(at *ScrubPosition, bytes int) (done bool) {
	c.CheckFields()
	c.receipts.check()

	// A part that ends does not say how much it has read. Most parts are tiny, so the step goes on with a small share for each.
	parts := c.scrubParts()
	share := bytes
	for at.Part < len(parts) {
		if !parts[at.Part](at, share) {
			return false
		}
		*at = ScrubPosition{Part: at.Part + 1}
		share = bytes / len(parts)
	}
	return true
}

func (c *Company) scrubParts() []scrubPart {
	return []scrubPart{
		c.scrubPages,
		c.scrubKeys,
		scrubSet(c.records, recordBytes),
		scrubSpace(c.space),
		scrubSpace(c.tables.space),
		scrubSet(c.links, linkBytes),
		scrubSet(c.linksByTxn, linkBytes),
		scrubSet(c.tags.tags, smallItemBytes),
		scrubSet(c.tags.pending, smallItemBytes),
		scrubSet(c.tags.ended, smallItemBytes),
		scrubSet(c.ended.byTxn, smallItemBytes),
		scrubSet(c.ended.byAge, smallItemBytes),
		scrubSet(c.runs, message.PageSize),
		scrubSet(c.settled, smallItemBytes),
		scrubSetWith(c.prepared, message.PageSize, (*preparedTxn).checkRanges),
		scrubSet(c.pageLocks, smallItemBytes),
		scrubSet(c.tables.locks, smallItemBytes),
		scrubSet(c.tables.ranges, smallItemBytes),
		scrubSet(c.decided, smallItemBytes),
		scrubSetWith(c.maps.tree, message.PageSize, func(x mapEntry) { x.checked() }),
		c.scrubClients,
		c.scrubEvicted,
		c.scrubLeases,
		c.scrubPlacements,
	}
}

// smallItemBytes is the estimated size of the items for which Memory has no estimate.
const smallItemBytes = 64

func scrubSet[T any](set ordered.Tree[T], itemBytes int) scrubPart {
	return scrubSetWith(set, itemBytes, func(T) {})
}

func scrubSetWith[T any](set ordered.Tree[T], itemBytes int, check func(T)) scrubPart {
	return func(at *ScrubPosition, bytes int) (done bool) {
		at.Item, done = ordered.ScrubWith(set, at.Item, bytes/itemBytes, check)
		return done
	}
}

func scrubSpace(space *block.Space) scrubPart {
	return func(at *ScrubPosition, bytes int) (done bool) {
		at.Number, done = space.Scrub(at.Number, bytes)
		return done
	}
}

func (c *Company) scrubPages(at *ScrubPosition, bytes int) (done bool) {
	at.Number, done = c.pages.Scrub(at.Number, max(bytes/message.PageSize, 1))
	return done
}

func (c *Company) scrubKeys(at *ScrubPosition, bytes int) (done bool) {
	c.tables.dropped.Check()
	at.Key, done = c.tables.keys.Scrub(at.Key, max(bytes, 1))
	return done
}

// scrubClients checks whole clients, of which each can have any number of replies up to MaxWindow.
func (c *Company) scrubClients(at *ScrubPosition, bytes int) (done bool) {
	c.clients.len() // checks the count
	from, _ := at.Item.(clientRef)
	done = true
	ordered.AscendFrom(c.clients.byID, from, func(ref clientRef) bool {
		if bytes < 0 {
			at.Item, done = clientRef{id: ref.id}, false
			return false
		}
		replies := clientAt(ref.place).w.replies.stored()
		for i := range replies {
			replies[i].check()
		}
		bytes -= clientBytes + replyBytes*len(replies)
		return true
	})
	return done
}

func (c *Company) scrubEvicted(at *ScrubPosition, bytes int) (done bool) {
	at.Number, done = c.clients.evicted.Scrub(at.Number, bytes/smallItemBytes)
	return done
}

func (c *Company) scrubLeases(at *ScrubPosition, bytes int) (done bool) {
	at.Item, done = c.leases.Scrub(at.Item, bytes/leaseBytes)
	return done
}

// scrubPlacements compares the parsed placement records with the stored ones, whose pages have checksums.
func (c *Company) scrubPlacements(at *ScrubPosition, budget int) (done bool) {
	ids := slices.Sorted(maps.Keys(c.tables.placements))
	first, _ := slices.BinarySearch(ids, string(at.Key))
	for _, id := range ids[first:] {
		if budget < 0 {
			at.Key = []byte(id)
			return false
		}
		k, _ := c.tables.keys.Find(slots.RecordKey(id))
		stored, err := slots.Parse(c.copyValue(k))
		if err != nil || integrity.DeepSum(stored) != integrity.DeepSum(c.tables.placements[id]) {
			integrity.Fail("the placement of a table")
		}
		budget -= message.PageSize
	}
	return true
}
