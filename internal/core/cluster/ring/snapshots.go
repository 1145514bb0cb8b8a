package ring

import "dmalloc/message"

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
	ranked := Owners(uint64(id), stayingWithout(d, message.NoNode), max(1, len(d.Nodes)))
	return Spread(ranked, max(1, CompanyFactor(d)), d.Site)
}
