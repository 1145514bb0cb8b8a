package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// lagWithoutHistory is the number of entries by which a replica may lag behind one whose program is too old to report Earlier.
const lagWithoutHistory = 1024

// lags reports whether r lacks an entry that another replica applied more than message.HealthyLag ago. A replica reports the
// index that it had applied by then in Earlier.
func lags(r message.ReplicaStatus, others map[message.NodeID]message.ReplicaStatus) bool {
	for _, o := range others {
		if o.Earlier != nil {
			if r.Applied < *o.Earlier {
				return true
			}
		} else if r.Applied+lagWithoutHistory < o.Applied {
			return true
		}
	}
	return false
}

// nodeFaults describes the reachable nodes that cannot be relied on.
func (ev *evaluator) nodeFaults() (parts []string) {
	for _, n := range ev.d.Present() {
		switch s, ok := ev.answers(n.ID); {
		case !ok:
		case s.DiskStalledMS > 0:
			parts = append(parts, stallText(s))
		case ev.syncDelay(n.ID) >= hangingSync:
			parts = append(parts, fmt.Sprintf("the disk of node %s takes %v for each write", n.ID, ev.syncDelay(n.ID)))
		case s.Stopping:
			parts = append(parts, fmt.Sprintf("node %s is shutting down", n.ID))
		case n.DiskFull:
			parts = append(parts, fmt.Sprintf("the disk of node %s is nearly full, so its companies refuse new data", n.ID))
		}
	}
	return parts
}

func stallText(s message.NodeStatus) string {
	stalled := time.Duration(s.DiskStalledMS) * time.Millisecond
	return fmt.Sprintf("the disk of node %s has not responded for %v", s.ID, stalled.Round(time.Second))
}

// hangingSync is the injected delay from which a disk counts as hanging. The node would report that itself, but only after one
// of its probes has taken that long.
const hangingSync = 5 * time.Second

// syncDelay returns the longest delay that a fault injects into the disk of a node.
func (ev *evaluator) syncDelay(n message.NodeID) (longest time.Duration) {
	for _, f := range ev.v.Faults {
		if text, ok := strings.CutPrefix(f.Fault, "disk slow "+n.String()+" "); ok {
			delay, _ := message.ParseDuration(text) // the launcher has validated it
			longest = max(longest, delay)
		}
	}
	return longest
}

// hasFullDisk reports whether a reachable owner of c is short of disk space.
func (ev *evaluator) hasFullDisk(c *message.Company) bool {
	return slices.ContainsFunc(c.Owners, func(o message.Owner) bool {
		_, ok := ev.answers(o.Node)
		return ok && ev.d.Node(o.Node).DiskFull
	})
}

// tolerates returns how many more nodes may fail, whichever they are, before some data cannot be read or written.
func (ev *evaluator) tolerates() int {
	r := &ev.report
	if r.State == Unavailable || slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.KillCosts != "" }) {
		return 0
	}

	// The result is the smallest margin among the register shards, the companies, and the items that lack copies.
	least := len(r.Nodes)
	if r.Registers.Shards > 0 {
		least = r.Registers.spare
	}
	for _, c := range r.Companies {
		unreliable := func(n message.NodeID) bool { return ev.unreliable(c, n) != "" }
		reliable := slices.DeleteFunc(slices.Clone(c.Owners), unreliable)
		least = min(least, len(reliable)-ev.writeQuorum(c))
	}
	for _, s := range r.shortages {
		if !s.Recent && !s.Lost { // a copy that is not due yet does not count, and neither does an item that is already lost
			least = min(least, s.copies-1)
		}
	}

	// A page that a program has paged out with fewer than two copies cannot tolerate a failure.
	for _, n := range r.Nodes {
		// Copies[i] is the number of bytes that have i copies.
		if p := ev.v.Statuses[n.ID].Paging; n.Answers && p != nil && p.Copies[0]+p.Copies[1] > 0 {
			return 0
		}
	}
	return max(0, least)
}

// writeQuorum returns how many owners a write to a company needs.
func (ev *evaluator) writeQuorum(c Company) int {
	if c.ID != 0 && ev.d.Settings.Acks == "all" {
		return len(c.Owners)
	}
	return len(c.Owners)/2 + 1
}

// ToleranceText says how many node failures the cluster tolerates now. It explains a number that is lower than a majority of all
// nodes would suggest.
func (c Cluster) ToleranceText() string {
	text := "tolerates no node failure now"
	if c.Tolerates > 0 {
		text = "tolerates " + plural.Count(c.Tolerates, "node failure") + " now"
	}

	// companySpare is how many failures a company tolerates when all of its owners are up. atRegisterLimit says that the cluster
	// tolerates exactly as many as the registers can.
	companySpare := (c.Replicas - 1) / 2
	atRegisterLimit := !c.Signed && c.RegisterReplicas > 0 && c.Tolerates == (c.RegisterReplicas-1)/2
	switch {
	case c.Acks == "all":
		text += ", because with acks all, writes need every owner"
	case atRegisterLimit && c.Tolerates < companySpare && c.Replicas <= c.Answering:
		advice := fmt.Sprintf("run `replicas %d` to add more", c.Replicas)
		if c.registersGrow {
			advice = "more are being added"
		}
		text += fmt.Sprintf(", because registers have only %s (%s)", plural.Count(c.RegisterReplicas, "replica"), advice)
	case c.Tolerates == companySpare && c.Tolerates < (c.Answering-1)/2:
		text += ", because each company needs a majority of its " + plural.Count(c.Replicas, "owner")
	}

	if len(c.CannotLose) > 0 {
		text += "; cannot lose " + domainNames(c.CannotLose)
	}
	return text
}
