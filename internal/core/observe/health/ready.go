package health

import (
	"fmt"
	"slices"

	"dmalloc/message"
)

// Unready returns why the cluster cannot rely on a node, or "" if it can (HEALTH10). The view needs the node's own status and, for
// each of its companies, those of the leader and of enough owners for a majority.
func Unready(v View, id message.NodeID) string {
	ev := newEvaluator(v)
	s, answers := ev.answers(id)
	switch {
	case !answers:
		return fmt.Sprintf("node %s is not a member of the cluster", id)
	case s.DiskStalledMS > 0: // it may store registers even if it owns no company
		return stallText(s)
	}

	for i := range ev.d.Companies {
		if !slices.Contains(ev.d.Companies[i].OwnerNodes(), id) {
			continue
		}
		c, _ := ev.company(&ev.d.Companies[i])
		if !slices.Contains(c.Owners, id) { // nothing depends on a replica that is still joining
			continue
		}
		if why := ev.unreliable(c, id); why != "" {
			return why
		}
		if c.State == Unavailable || !knowsLeader(s, c.ID) {
			if isHeld(s, c.ID) {
				return fmt.Sprintf("company %s is held until `raft release`", c.ID)
			}
			return fmt.Sprintf("node %s reaches no leader of company %s that has a majority", id, c.ID)
		}
	}
	return ""
}

// knowsLeader reports whether a node's replica of a company follows a leader, or is one.
func knowsLeader(s message.NodeStatus, c message.CompanyID) bool {
	return slices.ContainsFunc(s.Replicas, func(r message.ReplicaStatus) bool {
		return r.Company == c && r.Leader != nil
	})
}

// isHeld reports whether a node's replica of a company is under the fault `raft hold`. A node's view does not list the faults.
func isHeld(s message.NodeStatus, c message.CompanyID) bool {
	return slices.ContainsFunc(s.Replicas, func(r message.ReplicaStatus) bool { return r.Company == c && r.Held })
}

// unreliable returns why a company cannot count on one of its voters if another fails, or "" if it can.
func (ev *evaluator) unreliable(c Company, n message.NodeID) string {
	switch {
	case slices.Contains(c.Missing, n):
		return fmt.Sprintf("node %s does not answer", n)
	case ev.v.Statuses[n].Stopping:
		return fmt.Sprintf("node %s is shutting down", n)
	case slices.Contains(c.Broken, n):
		return fmt.Sprintf("the replica of company %s on node %s is not serving", c.ID, n)
	case slices.Contains(c.CutOff, n):
		return fmt.Sprintf("node %s is cut off from the leader of company %s", n, c.ID)
	case slices.Contains(c.CatchingUp, n):
		return fmt.Sprintf("node %s is catching up in company %s", n, c.ID)
	}
	return ""
}

// rejoining returns the nodes that are not ready only because they have just started and are catching up. It omits a node with a
// replica that knows no leader. Such a node also reports that it has not caught up, but the state of that company already shows
// the problem.
func (ev *evaluator) rejoining() (all []message.NodeID) {
	for _, n := range ev.report.Nodes {
		leaderless := func(r message.ReplicaStatus) bool { return r.Leader == nil }
		if n.CatchingUp && !slices.ContainsFunc(ev.v.Statuses[n.ID].Replicas, leaderless) {
			all = append(all, n.ID)
		}
	}
	return all
}
