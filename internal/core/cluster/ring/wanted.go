package ring

import "dmalloc/message"

// Wanted returns the target replica count of a company: the cluster's setting, limited by the number of nodes that are staying.
func Wanted(d *message.Directory, id message.CompanyID) int {
	nodes := 0
	for _, n := range d.Nodes {
		if !n.Gone && !n.Leaving {
			nodes++
		}
	}
	if id == 0 {
		return min(DirectoryOwners, nodes)
	}
	return min(max(d.Settings.Replicas, 1), nodes)
}
