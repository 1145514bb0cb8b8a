package health

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// This file evaluates the items that nodes copy outside of Raft, such as snapshots. Each company has a share of an item, and the
// company's owners store that share. A node reports only what it lacks, so any other owner that is alive is taken to have a copy.
//
// A reported shortage is in one of these conditions (see message.MissingCopies):
//
//	Recent     the item is new, and the node's copy is not due yet
//	Copying()  the copy is due, and the node is fetching it
//	Error      the node cannot fetch it
//	Lost       no node has a copy
//
// The shortages answer two questions: whether the cluster is degraded (evaluator.copies), and whether a node's files may be
// discarded (Report.Needs).

// LostSnapshotAdvice says what to do about a snapshot that has no complete copy. Removal comes last, because the nodes together may
// still be able to read all of it.
const LostSnapshotAdvice = "try `snap save ID FILE`, then run `snap load FILE` with that file or a backup; " +
	"only if you have neither, run `snap rm ID`"

const keptPrefix = "what is left of a damaged store is kept in "

// KeptStore is the error with which a node reports a lost item, if it has set a damaged store aside in dir. The status repeats it,
// because that directory may have the last traces of the item.
func KeptStore(dir string) string { return keptPrefix + dir }

// shortage is one item that one node lacks.
type shortage struct {
	*message.MissingCopies
	item   string
	node   message.NodeID
	copies int // the fewest reachable copies of any share that the node lacks; a former owner may have a further one
}

// findShortages combines the nodes' reports of their missing copies. A node whose program reports none counts as complete.
func (ev *evaluator) findShortages() (all []shortage) {
	byItem := map[string][]shortage{}
	for _, n := range ev.report.Nodes {
		status, answers := ev.answers(n.ID)
		if !answers {
			continue
		}
		for _, m := range status.Missing {
			for _, item := range m.Items {
				s := shortage{MissingCopies: &m, item: item, node: n.ID, copies: math.MaxInt}
				all = append(all, s)
				byItem[item] = append(byItem[item], s)
			}
		}
	}

	// Count the copies that are left on reachable nodes. An item that is replicated by quorums lists no companies. Its count
	// stays at MaxInt, so it never appears to have too few copies.
	for i, s := range all {
		for _, c := range s.Companies {
			holders := slices.DeleteFunc(ring.SnapshotNodes(ev.d, c), func(n message.NodeID) bool {
				lacks := func(o shortage) bool { return o.node == n && slices.Contains(o.Companies, c) }
				return ev.states[n] != "alive" || slices.ContainsFunc(byItem[s.item], lacks)
			})
			all[i].copies = min(all[i].copies, len(holders))
		}
	}
	return all
}

// describe names the items of the shortages for which selected returns true, as in "snapshot 7c01e2aa and 2 more". It also
// returns the first of those shortages. The text is empty if there is none.
func (r Report) describe(selected func(shortage) bool) (items string, first shortage) {
	seen := map[string]bool{}
	// Go backward, so that the last shortage assigned to first is the earliest one.
	for _, s := range slices.Backward(r.shortages) {
		if selected(s) {
			first = s
			seen[s.item] = true
		}
	}
	if len(seen) > 1 {
		return fmt.Sprintf("%s and %d more", first.item, len(seen)-1), first
	}
	return first.item, first
}

// copies returns the reasons for which missing copies make the cluster degraded (HEALTH7).
func (ev *evaluator) copies() (parts []string) {
	r := &ev.report
	r.shortages = ev.findShortages()
	for _, n := range r.Nodes {
		failing := func(s shortage) bool { return s.node == n.ID && s.Error != "" && !s.Lost }
		if items, s := r.describe(failing); items != "" {
			parts = append(parts, fmt.Sprintf("node %s cannot copy %s", n.ID, items))
			ev.warn("node %s cannot copy %s: %s", n.ID, items, s.Error)
		} else if text := r.Copying(n.ID); text != "" && r.State == Healthy {
			// Report this only in an otherwise healthy cluster. In any other, the verdict already names the cause.
			parts = append(parts, text)
		}
	}

	// Discard is the command that gives up a lost item. If there is none, the user cannot end the condition, so it only gets a
	// warning and does not make the cluster degraded.
	if items, _ := r.describe(func(s shortage) bool { return s.Lost && s.Discard != "" }); items != "" {
		parts = append(parts, "no complete copy is left of "+items)
		ev.warn("no complete copy is left of %s; %s", items, LostSnapshotAdvice)
	}
	if items, _ := r.describe(func(s shortage) bool { return s.Lost && s.Discard == "" }); items != "" {
		ev.warn("no complete copy is left of %s", items)
	}
	named := map[string]bool{} // several items may share a store
	for _, s := range r.shortages {
		text := fmt.Sprintf("node %s: %s", s.node, s.Error)
		if s.Lost && strings.HasPrefix(s.Error, keptPrefix) && !named[text] {
			named[text] = true
			ev.warn("%s", text)
		}
	}
	return append(parts, ev.paging()...)
}

// Copying says what a node is still fetching. It returns "" if there is nothing to wait for.
func (r Report) Copying(id message.NodeID) string {
	if items, _ := r.describe(func(s shortage) bool { return s.node == id && s.Copying() }); items != "" {
		return fmt.Sprintf("node %s is still copying %s", id, items)
	}
	return ""
}

// Needs says why a node's files must not be discarded yet, or returns "" (HEALTH8). stuck means that waiting will not help.
func (r Report) Needs(id message.NodeID) (why string, stuck bool) {
	// A drained node is a leaving one that has no replica left, but it may still have shares of snapshots. If no owner of some
	// company answers, nothing confirms that those owners have their copies, so the drained node must keep its files.
	for _, c := range r.Companies {
		if r.Cluster.Snapshots > 0 && len(c.Missing) == len(c.Owners) && slices.Contains(r.drained, id) {
			return fmt.Sprintf("no owner of company %s is reachable to confirm its copies; run `status` for advice", c.ID), true
		}
	}

	if !slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.ID == id && n.Answers }) {
		// The node is down, and its files may be gone. It counts as needed only for items that the user can discard, so that
		// there is always a way to remove it.
		noOtherCopy := func(s shortage) bool { return s.copies == 0 && !s.Lost && s.Discard != "" }
		items, s := r.describe(noOtherCopy)
		if items == "" {
			return "", false
		}
		why = fmt.Sprintf("it may have the only copy of %s; start it with its files, or discard that copy with `%s`",
			items, s.Discard)
		return why, s.Error != ""
	}

	// The node is running, so it is needed until the others have their copies. A copy that is failing or not yet due (Recent)
	// counts only if fewer than two owners have the item.
	failing := func(s shortage) bool { return s.Error != "" && !s.Lost && s.copies < 2 }
	if items, s := r.describe(failing); items != "" {
		return fmt.Sprintf("node %s cannot copy %s: %s", s.node, items, s.Error), true
	}
	pending := func(s shortage) bool { return s.Copying() || (s.Recent && s.copies < 2) }
	if items, _ := r.describe(pending); items != "" {
		return "other nodes are still copying " + items, false
	}
	return "", false
}

// CheckRemoval returns an error if a leaving node cannot leave without the user's help.
func CheckRemoval(r Report, id message.NodeID) error {
	if slices.Contains(r.stranded, id) { // it has a replica for which no other node has space
		return message.Errorf(message.OutOfMemory, "node %s cannot leave yet: its replicas no longer fit on the other nodes; add a node or delete data; the removal will then finish by itself",
			id)
	}
	if why, stuck := r.Needs(id); stuck && slices.Contains(r.drained, id) {
		return message.Errorf(message.Unavailable, "node %s cannot leave yet: %s; the removal will then finish by itself", id, why)
	}
	return nil
}
