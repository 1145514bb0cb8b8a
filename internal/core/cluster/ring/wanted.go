package ring

import (
	"cmp"

	"dmalloc/message"
)

// OnEveryNode reports whether the number of replicas follows the number of nodes, up to message.MaxReplicas. It does in a cluster
// for learning (--learn) that began with a replica on every node.
func OnEveryNode(s message.Settings) bool { return s.Learn && s.Replicas >= s.Nodes }

// CompanyFactor returns the current replication factor of the companies. Settings.Replicas is only its initial value, which
// Directory.Replicas replaces once a user has set that.
//
// It guides the planner and the reports. Neither Plan nor an operation in the directory's log may depend on it, because
// replay must reach the same state as the releases that did not have this rule.
func CompanyFactor(d *message.Directory) int {
	if OnEveryNode(d.Settings) {
		return min(len(d.Present()), message.MaxReplicas)
	}
	return cmp.Or(d.Replicas, d.Settings.Replicas)
}

// RegisterFactor returns the current replication factor of the registers. If they are on every node, Registers.Replicas is only
// its upper limit. Both numbers give the same placement.
func RegisterFactor(d *message.Directory) int {
	r := d.Registers
	if OnEveryNode(d.Settings) {
		return min(r.Replicas, max(len(r.Members), len(r.Next)))
	}
	return r.Replicas
}

// FullMembers returns the number of members that registers need to have all their replicas. It is the larger of the number of
// replicas after any change in progress, and the number that a user has asked for.
func FullMembers(d *message.Directory) int {
	return max(d.Registers.Target().Replicas, d.RegisterReplicas)
}

// Wanted returns the target replica count of a company: its replication factor, limited by the number of nodes that are staying.
func Wanted(d *message.Directory, id message.CompanyID) int {
	nodes := 0
	for _, n := range d.Nodes {
		if !n.Gone && !n.Leaving {
			nodes++
		}
	}
	return wantedAmong(d, id, nodes)
}

// wantedAmong returns the target replica count of a company if the given number of nodes can own it.
func wantedAmong(d *message.Directory, id message.CompanyID, nodes int) int {
	if id == 0 && !OnEveryNode(d.Settings) { // the directory has its own number of owners, but at least as many as a company
		return min(max(directoryOwners(d), CompanyFactor(d)), nodes)
	}
	return min(max(CompanyFactor(d), 1), nodes, message.MaxReplicas)
}
