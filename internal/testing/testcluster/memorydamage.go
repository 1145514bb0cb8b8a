package testcluster

import (
	"dmalloc/internal/core/company/pagestore"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/repair"
	"dmalloc/message"
)

// A node repairs a damaged replica by itself. That would also hide a bug, such as a checksum that some operation forgets to
// update. So a test fails if a node reports damage, unless the test has declared it.

// ExpectDamage declares that the test damages these nodes' replicas, now or later. It may be called from any goroutine.
func (c *Cluster) ExpectDamage(ids ...message.NodeID) {
	for _, id := range ids {
		c.damaged.Store(id, true)
	}
}

// checkUndamaged fails the test if a running node has found damage that was not declared.
func (c *Cluster) checkUndamaged(id message.NodeID) {
	if _, declared := c.damaged.Load(id); declared {
		return
	}
	for _, r := range c.Repairs(id) {
		c.T.Errorf("node %s has found damage that the test did not inject: in %s of company %s, by a %s (%s)",
			id, r.What, r.Company, r.FoundBy, r.Stage)
	}
}

// Repairs returns a running node's cases of damage. Unlike its status, it takes no lock of a replica.
func (c *Cluster) Repairs(id message.NodeID) []message.Repair {
	return Private[*repair.Service](c.Nodes[id]).Cases()
}

// Replica returns a running node's replica of a company, or nil if it has none.
func (c *Cluster) Replica(id message.NodeID, company message.CompanyID) *owner.Replica {
	return Private[*owner.Host](c.Nodes[id]).Replica(company)
}

// FlipByte flips a bit of the byte at an address in one node's memory, and declares that damage. The node must have applied a write
// to the byte's page.
func (c *Cluster) FlipByte(id message.NodeID, at message.Addr) {
	c.T.Helper()
	c.ExpectDamage(id)
	company, _ := at.Company()
	flipped := false
	c.check(c.Replica(id, company).Alter(func(m owner.Machine) {
		pages := *Field[*pagestore.Store](m.(*owner.Heap).Company, "pages")
		flipped = pages.Flip(uint64(at-company.Base()), 3)
	}))
	if !flipped {
		c.T.Fatalf("node %s has no page at %s", id, at)
	}
}
