package ring

import (
	"slices"

	"dmalloc/message"
)

// SnapshotNodes returns the nodes that store a company's part of each snapshot: its voting owners. A snapshot from another cluster may
// contain companies that this one lacks. For such a part, the nodes are ranked by rendezvous hashing, and Spread picks as many as
// a company has replicas (CompanyFactor), in different zones and on different hosts.
func SnapshotNodes(d *message.Directory, id message.CompanyID) (all []message.NodeID) {
	if c := d.Company(id); c != nil {
		for _, o := range c.Owners {
			if !o.Joining {
				all = append(all, o.Node)
			}
		}
		return all
	}
	if d.Format() < message.ZonesFormat { // older formats ignore zones and hosts
		return rankForPart(d, id, CompanyFactor(d))
	}
	return Spread(rankForPart(d, id, len(d.Nodes)), max(1, CompanyFactor(d)), d.Site)
}

// StoresForeignPart reports whether a node stores the part of a company that this cluster lacks. Older clients ignore sites, and
// wait for copies on the first nodes in rendezvous order, so those store it too.
func StoresForeignPart(d *message.Directory, id message.CompanyID, n message.NodeID) bool {
	return slices.Contains(rankForPart(d, id, CompanyFactor(d)), n) || slices.Contains(SnapshotNodes(d, id), n)
}

// rankForPart returns the first count of the staying nodes (at least one), in rendezvous order for a company's part of a snapshot.
func rankForPart(d *message.Directory, id message.CompanyID, count int) []message.NodeID {
	return Owners(uint64(id), stayingWithout(d, message.NoNode), max(1, count))
}
