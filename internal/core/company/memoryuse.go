package company

import "dmalloc/internal/core/company/ordered"

// Memory reports how much of its owner's memory a company uses, in bytes.
type Memory struct {
	Pages  uint64 // resident pages
	Left   uint64 // the running total of the pages that the company has copied or dropped while a snapshot might still hold them
	Tables uint64 // an estimate of the rest: keys, allocations, free space, transactions, clients and their replies, leases
}

// Estimated bytes per item, from the sizes of the types. They allow for tree nodes that are half empty.
const (
	recordBytes = 24
	freeBytes   = 64 // in three or four indexes
	linkBytes   = 160
	blockBytes  = 56
	clientBytes = 320
	replyBytes  = 100 // for nearly all replies
	endedBytes  = 150
	leaseBytes  = 160
	runBytes    = 120 // plus 4 per block
)

// Memory returns the company's memory use, in time proportional to the number of links and runs.
func (c *Company) Memory() Memory {
	m := Memory{Pages: c.pages.Resident(), Left: c.pages.Retired()}
	m.Tables = recordBytes*uint64(c.records.Len()) +
		freeBytes*uint64(c.space.Len()) +
		linkBytes*uint64(c.links.Len()) +
		clientBytes*uint64(c.clients.byID.Len()) +
		replyBytes*uint64(c.clients.replyCount) +
		endedBytes*uint64(c.ended.byAge.Len()) +
		leaseBytes*uint64(c.leases.Len()) +
		runBytes*uint64(c.runs.Len())
	m.Tables += c.tables.keys.Bytes() + freeBytes*uint64(c.tables.space.Len())

	ordered.Ascend(c.runs, func(x *run) bool {
		m.Tables += 4 * uint64(len(x.blocks))
		return true
	})
	ordered.Ascend(c.links, func(t *txnLink) bool {
		m.Tables += blockBytes * uint64(len(t.blocks))
		return true
	})
	return m
}
