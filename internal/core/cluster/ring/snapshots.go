package ring

import (
	"slices"

	"dmalloc/message"
)

// SnapshotNodes returns the nodes that store a company's part of each snapshot: its voting owners. A snapshot from another cluster may
// contain companies that this one lacks. Their parts are placed by Spread, in rendezvous order.
func SnapshotNodes(d *message.Directory, id message.CompanyID) (all []message.NodeID) {
	if c := d.Company(id); c != nil {
		for _, o := range c.Owners {
			if !o.Joining {
				all = append(all, o.Node)
			}
		}
		return all
	}
	ranked, copies := rankForPart(d, id)
	if d.Format() < message.ZonesFormat {
		return ranked[:copies]
	}
	return Spread(ranked, copies, d.Site)
}

// StoresForeignPart reports whether a node stores the part of a company that this cluster lacks. Older clients ignore sites, and
// wait for copies on the first nodes in rendezvous order, so those store it too.
func StoresForeignPart(d *message.Directory, id message.CompanyID, n message.NodeID) bool {
	ranked, copies := rankForPart(d, id)
	return slices.Contains(ranked[:copies], n) || slices.Contains(SnapshotNodes(d, id), n)
}

func rankForPart(d *message.Directory, id message.CompanyID) (ranked []message.NodeID, copies int) {
	ranked = Owners(uint64(id), stayingWithout(d, message.NoNode), len(d.Nodes))
	return ranked, min(max(1, CompanyFactor(d)), len(ranked))
}
