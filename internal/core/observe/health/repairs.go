package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"dmalloc/internal/core/company/verdict"
	"dmalloc/message"
)

// This file evaluates the cases of damage that the nodes report, and has the words for them. The status, the shell, the graphs, the
// page and the nodes' logs all use these words.

// RepairShownFor is how long a report mentions a repair after it is complete.
const RepairShownFor = time.Hour

// Repair is a case of damage in one of a node's replicas.
type Repair struct {
	Node message.NodeID `json:"node"`
	message.Repair
	Text string `json:"text"` // one sentence that says what was found and how, and how far the repair has come
}

// DescribeRepair returns a node's case with its sentence.
func DescribeRepair(node message.NodeID, reported message.Repair) Repair {
	r := Repair{Node: node, Repair: reported}
	r.Text = r.Finding() + ", and " + r.action("it")
	if r.Stage == message.Disputed {
		r.Text = r.Progress()
	}
	return r
}

// RecentRepairs returns those cases of a node that are not complete, or were completed within RepairShownFor.
func RecentRepairs(s message.NodeStatus) (recent []Repair) {
	for _, reported := range s.Repairs {
		r := DescribeRepair(s.ID, reported)
		if !r.Stage.Complete() || s.TimeMS-r.DoneMS() < RepairShownFor.Milliseconds() {
			recent = append(recent, r)
		}
	}
	return recent
}

// OpenRepair returns the case that keeps a node's replica of a company out of service, if there is one.
func OpenRepair(s message.NodeStatus, c message.CompanyID) (_ Repair, open bool) {
	for _, r := range slices.Backward(s.Repairs) {
		if r.Company == c && !r.Stage.Complete() {
			return DescribeRepair(s.ID, r), true
		}
	}
	return Repair{}, false
}

// DoneMS returns when a complete repair ended, in Unix milliseconds.
func (r Repair) DoneMS() int64 { return r.FoundMS + r.TookMS }

// finders say how damage was found.
var finders = map[message.Finder]string{
	message.FoundByRead:       "during a read",
	message.FoundByWrite:      "during a write",
	message.FoundBySnapshot:   "while writing or loading a snapshot",
	message.FoundByScrub:      "during a periodic check",
	message.FoundByComparison: "by comparing it with the other owners",
}

// Finding is the part of the sentence that says what was found, and how.
func (r Repair) Finding() string {
	how := cmp.Or(finders[r.FoundBy], "by "+string(r.FoundBy)) // a newer node may have other finders
	return fmt.Sprintf("node %s found damage in its replica of %s (%s) %s", r.Node, r.Company.Name(), r.What, how)
}

// Progress says how far the repair has come, without what was found.
func (r Repair) Progress() string {
	if r.Stage == message.Disputed {
		return fmt.Sprintf("node %s found that the owners of %s differ (%s), and no majority of them agrees",
			r.Node, r.Company.Name(), r.What)
	}
	return fmt.Sprintf("node %s %s", r.Node, r.action("its replica of "+r.Company.Name()))
}

// action says what the node is doing, or has done, to its replica, which the text calls object.
func (r Repair) action(object string) string {
	var method string
	switch r.Stage {
	case message.Reloading, message.Reloaded:
		method = "by reloading its own Raft snapshot and log"
	case message.Replacing, message.Replaced:
		method = "by copying the data from the other owners"
	case message.Unrepaired:
		return fmt.Sprintf("cannot repair %s yet, either from its own files or from the other owners", object)
	default: // from a newer node
		method = "(" + string(r.Stage) + ")"
	}

	if !r.Stage.Complete() {
		return fmt.Sprintf("is repairing %s %s", object, method)
	}
	took := fmt.Sprintf("%d ms", max(r.TookMS, 1))
	if r.TookMS >= 1000 {
		took = fmt.Sprintf("%.1f s", float64(r.TookMS)/1000)
	}
	return fmt.Sprintf("repaired %s in %s %s", object, took, method)
}

// advice says what the user should do about a case.
func (r Repair) advice() string {
	switch {
	case r.Stage == message.Unrepaired:
		// `snap restore` cannot help, because it needs a leader in every company.
		return "start the owners that are down, and finish any upgrade; if no other owner is left, stop the cluster, " +
			"run `dmalloc snap save last FILE --data DIR`, and start a new cluster with `dmalloc up --data NEW --restore FILE`"
	case r.Number > 1:
		return fmt.Sprintf("that is case %d since the node started, which points to bad hardware, so test the memory of its host", r.Number)
	}
	return "if this node finds damage again, suspect its hardware"
}

// findRepairs lists the recent cases of all nodes, oldest first. Each node that has any gets one warning: about a case that
// needs the user's help, or else about its latest.
func (ev *evaluator) findRepairs() {
	for _, n := range ev.report.Nodes {
		if !n.Answers {
			continue
		}
		recent := RecentRepairs(ev.v.Statuses[n.ID])
		ev.report.Repairs = append(ev.report.Repairs, recent...)

		// A dispute does not show which of the owners is damaged, and the company's state has the advice.
		recent = slices.DeleteFunc(recent, func(r Repair) bool { return r.Stage == message.Disputed })
		if len(recent) == 0 {
			continue
		}
		shown := recent[len(recent)-1]
		if i := slices.IndexFunc(recent, func(r Repair) bool { return r.Stage == message.Unrepaired }); i >= 0 {
			shown = recent[i]
		}
		ev.warn("%s; %s", shown.Text, shown.advice())
	}
	slices.SortStableFunc(ev.report.Repairs, func(a, b Repair) int { return cmp.Compare(a.FoundMS, b.FoundMS) })
}

// disputeOf returns a case that says that no majority of a company's owners agrees, if one of them reports that.
func (ev *evaluator) disputeOf(c Company) (_ Repair, disputed bool) {
	for _, n := range c.Repairing {
		if r, _ := OpenRepair(ev.v.Statuses[n], c.ID); r.Stage == message.Disputed {
			return r, true
		}
	}
	return Repair{}, false
}

// setDisputed makes a company with a dispute unavailable, and says how to end that. It keeps the leader, to which
// the advice refers.
func (ev *evaluator) setDisputed(c *Company, dispute Repair) {
	c.State = Unavailable
	c.Disputed = true
	c.Why = fmt.Sprintf("its owners differ (%s), and no majority of them agrees; nothing has been deleted; %s",
		dispute.What, ev.disputeAdvice(*c))
}

// disputeAdvice says how to end a company's dispute.
func (ev *evaluator) disputeAdvice(c Company) string {
	if len(c.Missing) > 0 {
		return ev.returnAdvice([][]message.NodeID{c.Missing}) + " to break the tie"
	}
	return verdict.Advice(c.ID, len(c.Owners))
}

// awaitsRepair reports whether damage is all that keeps a company's reachable owners from serving.
func (c Company) awaitsRepair() bool {
	hasOtherFault := func(n message.NodeID) bool { return !slices.Contains(c.Repairing, n) }
	return len(c.Repairing) > 0 && !slices.ContainsFunc(c.Broken, hasOtherFault)
}

// repairing returns the parts of the verdict that name the replicas under repair.
func (ev *evaluator) repairing() (parts []string) {
	byNode := map[message.NodeID][]message.CompanyID{}
	for _, c := range ev.report.Companies {
		if c.Disputed {
			continue
		}
		for _, n := range c.Repairing {
			byNode[n] = append(byNode[n], c.ID)
		}
	}
	for _, n := range ev.report.Nodes {
		if ids := byNode[n.ID]; len(ids) > 0 {
			parts = append(parts, fmt.Sprintf("node %s has damage in %s that is not repaired yet", n.ID, CompanyNames(ids)))
		}
	}
	return parts
}
