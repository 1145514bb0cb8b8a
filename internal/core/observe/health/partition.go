package health

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// newsSpreadsMS is how long the other nodes may take to learn that a node has returned.
const newsSpreadsMS = 10_000

// warnPartitions warns about responding nodes that cannot reach each other. It learns that from the injected faults or, for a
// real partition, from pairs of nodes that consider each other dead. Such pairs remain for a short time after a partition has
// healed.
func (ev *evaluator) warnPartitions() {
	var living []message.NodeID
	for _, n := range ev.report.Nodes {
		if n.Answers {
			living = append(living, n.ID)
		}
	}
	injected := CutBy(ev.v.Faults, len(ev.d.Nodes)) // ev.cuts also has the links that a lost relay cuts
	if groups := connectedGroups(living, ev.cuts); len(groups) > 1 {
		ev.warnPartition("%s are partitioned from each other", describeGroups(groups))
		if len(connectedGroups(living, injected)) == len(groups) {
			ev.markEcho()
		}
		return
	}

	// Find the pairs of nodes that consider each other dead.
	mutuallyDead := Cuts{}
	for _, a := range living {
		for _, b := range ev.v.Statuses[a].Detector {
			if b.State == "dead" {
				mutuallyDead[[2]message.NodeID{a, b.Node}] = true
			}
		}
	}
	for pair := range mutuallyDead {
		if !mutuallyDead[[2]message.NodeID{pair[1], pair[0]}] {
			delete(mutuallyDead, pair)
		}
	}
	if groups := connectedGroups(living, mutuallyDead); len(groups) > 1 {
		ev.mayBePartitioned = true
		ev.warnPartition("%s consider each other dead: the network between them is partitioned, or was until a moment ago",
			describeGroups(groups))
		return
	}

	// The network is connected, but single links may still be cut.
	for _, n := range ev.report.Nodes {
		var cut []message.NodeID // only higher IDs, so that each pair is reported once
		if n.Answers && len(ev.cuts) > 0 {
			cut = slices.DeleteFunc(slices.Clone(living), func(x message.NodeID) bool {
				return x <= n.ID || !ev.cuts.separates(n.ID, x)
			})
		}
		switch {
		case len(cut) > 0:
			ev.warnPartition("node %s and %s cannot reach each other", n.ID, nodes(cut))
			unexplained := func(x message.NodeID) bool { return !injected.separates(n.ID, x) }
			if !slices.ContainsFunc(cut, unexplained) {
				ev.markEcho()
			}
		case n.Answers && (n.Detector == "suspect" || n.Detector == "dead"):
			why := "its links may be slow or cut"
			if up := ev.v.Statuses[n.ID].UptimeMS; up > 0 && up < newsSpreadsMS {
				why = "it has only just started"
			}
			ev.warn("node %s is responding, but the failure detector reports it as %s: %s", n.ID, n.Detector, why)
			ev.markEcho()
		}
	}
}

// cutByProbes adds the broken links that the failure detectors have found to ev.cuts. A broken link between two followers does
// no harm now, but Raft needs it once their leader fails. It ignores a link that has been silent only briefly, because a node
// that has just returned may not have been probed again.
func (ev *evaluator) cutByProbes() {
	for _, n := range ev.report.Nodes {
		for _, p := range ev.v.Statuses[n.ID].Detector {
			_, answers := ev.answers(p.Node)
			bothAlive := n.Answers && answers && p.State == "alive"
			longUnheard := p.Unheard && p.ForMS > message.HealthyLag.Milliseconds()
			if bothAlive && longUnheard && !ev.cuts.separates(n.ID, p.Node) {
				ev.cuts[[2]message.NodeID{n.ID, p.Node}] = true
				ev.warn("node %s gets no replies from node %s: the link between them is broken, or was until a moment ago",
					n.ID, p.Node)
			}
		}
	}
}

// markEcho records that the last warning repeats an injected fault or the state of a node.
func (ev *evaluator) markEcho() {
	r := &ev.report
	r.echoes = append(r.echoes, r.Warnings[len(r.Warnings)-1])
}

func (ev *evaluator) warnPartition(format string, args ...any) {
	ev.warn(format, args...)
	ev.report.Partition = append(ev.report.Partition, fmt.Sprintf(format, args...))
}

// describeGroups formats groups of nodes: "nodes 0,1 and nodes 2,3,4".
func describeGroups(groups [][]message.NodeID) string {
	words := make([]string, len(groups))
	for i, g := range groups {
		words[i] = nodes(g)
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}

// connectedGroups returns the groups of nodes that can reach each other, directly or through others.
func connectedGroups(living []message.NodeID, cuts Cuts) (groups [][]message.NodeID) {
	left := slices.Clone(living)
	for len(left) > 0 {
		group := []message.NodeID{left[0]}
		left = left[1:]
		for i := 0; i < len(group); i++ {
			left = slices.DeleteFunc(left, func(n message.NodeID) bool {
				if cuts.separates(group[i], n) {
					return false
				}
				group = append(group, n)
				return true
			})
		}
		slices.Sort(group)
		groups = append(groups, group)
	}
	return groups
}
