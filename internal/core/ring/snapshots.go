package ring

import "dmalloc/message"

// Keepers are the nodes that have a company's part of each snapshot: its owners that vote. A snapshot from another cluster may have
// companies that this one lacks. Their parts are kept by the nodes that would be their owners.
func Keepers(d *message.Directory, id message.CompanyID) (all []message.NodeID) {
	if c := d.Company(id); c != nil {
		for _, o := range c.Owners {
			if !o.Joining {
				all = append(all, o.Node)
			}
		}
		return all
	}
	for _, n := range d.Present() {
		all = append(all, n.ID)
	}
	return Owners(uint64(id), all, max(1, d.Settings.Replicas))
}
