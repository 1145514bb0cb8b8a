package health

import (
	"fmt"
	"maps"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// This file evaluates the companies and the register shards. A company sorts its owners into these lists:
//
//	Owners      the voters; an owner that is still joining is not among them
//	Missing     voters whose node does not answer
//	Broken      voters whose node answers, but whose replica does not serve
//	Repairing   voters and joining owners whose replica is out of service because of damage
//	CatchingUp  serving voters that lag behind the others, and joining owners whose node answers
//	CutOff      serving voters that cannot reach the leader or, if there is none, a majority
//
// setState then derives the company's state from these lists and from its leader.

// company evaluates one company, and returns what it needs to become available.
func (ev *evaluator) company(d *message.Company) (Company, []need) {
	c := Company{
		ID:         d.ID,
		State:      Healthy,
		Owners:     []message.NodeID{},
		Missing:    []message.NodeID{},
		Broken:     []message.NodeID{},
		CatchingUp: []message.NodeID{},
		CutOff:     []message.NodeID{},
		Revive:     [][]message.NodeID{},
	}
	var applied, term uint64
	var absent []message.NodeID  // new owners that do not answer; they have no vote yet, so they are not Missing
	var loading []message.NodeID // founders of a new generation that have not started their replicas
	serving := map[message.NodeID]message.ReplicaStatus{}

	// Classify each owner as joining, missing, broken or serving.
	for _, o := range d.Owners {
		s, ok := ev.answers(o.Node)
		repair, damaged := OpenRepair(s, d.ID)
		if ok && damaged && !slices.Contains(c.Repairing, o.Node) { // a node that replaces its replica is listed twice
			c.Repairing = append(c.Repairing, o.Node)
		}
		if o.Joining {
			if !ok {
				absent = append(absent, o.Node)
			} else if !slices.Contains(c.CatchingUp, o.Node) {
				c.CatchingUp = append(c.CatchingUp, o.Node)
			}
			continue
		}

		c.Owners = append(c.Owners, o.Node)
		if !ok {
			c.Missing = append(c.Missing, o.Node)
			continue
		}

		if damaged {
			c.Broken = append(c.Broken, o.Node)
			c.Why = repair.Progress()
			continue
		}

		r, ok := replica(s, d.ID, o.Replica)
		// Find the leader. Trust only a node's claim about itself, because a follower may not have noticed the leader's death
		// yet. A leader whose disk hangs still counts: it stays the leader until its next write, which causes an election. An
		// empty r.State means that the replica is serving.
		if r.State == "" && r.Leader != nil && *r.Leader == o.Node && r.Term >= term {
			c.Leader = new(o.Node)
			term = r.Term
		}

		if s.DiskStalledMS > 0 {
			r.State = "its disk does not respond"
		}
		if !ok || r.State != "" {
			c.Broken = append(c.Broken, o.Node)
			if r.State != "" {
				c.Why = fmt.Sprintf("the replica on node %s is not serving: %s", o.Node, r.State)
			} else if isFounder(d, o.Replica, s) {
				loading = append(loading, o.Node)
				c.Why = "the restored data is still loading on " + nodes(loading)
			}
			continue
		}
		serving[o.Node] = r
		applied = max(applied, r.Applied)
	}

	if dispute, disputed := ev.disputeOf(c); disputed {
		ev.setDisputed(&c, dispute)
		return c, nil
	}

	// Find the serving owners that are behind the others.
	for _, n := range c.Owners {
		r, ok := serving[n]
		if !ok {
			continue
		}
		behind := lags(r, serving) || (applied > r.Applied && saysBehind(ev.v.Statuses[n], r))
		if behind && !slices.Contains(c.CatchingUp, n) {
			c.CatchingUp = append(c.CatchingUp, n)
		}
	}

	half := len(c.Owners) / 2
	if len(serving) <= half && len(serving)+len(loading) > half { // it will have a majority once the data is loaded
		c.State = Unavailable
		c.Leader = nil
		ev.loading = append(ev.loading, c.ID)
		return c, nil
	}

	ev.cutOff(&c, serving)
	return c, ev.setState(&c, slices.Sorted(maps.Keys(serving)), absent)
}

// isFounder reports whether a replica, on the node with the status s, is one of those that begin a new generation of a company
// after a restore or a recovery.
func isFounder(c *message.Company, replica uint64, s message.NodeStatus) bool {
	return c.Generation > 0 && slices.ContainsFunc(c.Founders, func(f message.Founder) bool {
		return f.Replica == replica && f.Incarnation == s.Incarnation
	})
}

// AwaitsDirectory is the Why of a company whose leader refuses requests, because it may have missed a recovery while it was down.
const AwaitsDirectory = "the elected owner has restarted, and cannot serve until it reaches a majority of the directory's owners"

// awaitsLeases is the Why of a company whose leader refuses requests, because some node may still have leases on its old data.
const awaitsLeases = "after a restore or a recovery, the elected owner waits up to 31 s for all live nodes to drop their leases; check for broken links"

// awaitsOwner is the Why of a restored company that has too few owners, as when a node was down during the restore.
const awaitsOwner = "it has too few owners, and is waiting for another node to join"

// electionMS is the time that a replica may need to find its leader.
const electionMS = 1000

// Stranded reports whether a replica has had no leader for longer than an election takes. A leader with a stalled disk keeps
// claiming to lead, so stranded replicas do not count toward its majority.
func Stranded(r message.ReplicaStatus) bool {
	return r.Leader == nil && r.SinceMS > electionMS && !r.Held
}

// saysBehind reports whether a node's report that it has not caught up applies to its replica r. That report covers the whole
// node, and the node also makes it while any of its replicas is stranded without a leader. In that case it says nothing about a
// replica that has a leader.
func saysBehind(s message.NodeStatus, r message.ReplicaStatus) bool {
	return !s.CaughtUp && (r.Leader == nil || !slices.ContainsFunc(s.Replicas, Stranded))
}

// cutOff sets c.CutOff to the serving owners that cannot reach the leader or, if there is none, a majority. It first clears
// c.Leader if that node has lost its majority.
func (ev *evaluator) cutOff(c *Company, serving map[message.NodeID]message.ReplicaStatus) {
	living := slices.Sorted(maps.Keys(serving))
	able := MayLead(living, len(c.Owners), ev.cuts)
	// following counts the serving owners that are not stranded.
	following := len(slices.DeleteFunc(slices.Collect(maps.Values(serving)), Stranded))
	if c.Leader != nil && !slices.Contains(c.Broken, *c.Leader) {
		tooFewFollow := 2*following <= len(c.Owners) && following < len(serving)
		if tooFewFollow || !slices.Contains(able, *c.Leader) {
			c.Leader = nil // it has not yet noticed that it lost its majority
		}
	}

	for _, n := range living {
		// A real fault that loses a follower's replies is not in ev.cuts. Only the leader notices it, and lists the follower in
		// Unheard. A node that is busy with long work (Work), such as loading a Raft snapshot, is excused.
		unheard := c.Leader != nil && slices.Contains(serving[*c.Leader].Unheard, n) && ev.v.Statuses[n].Work == ""
		// If the follower has only just found this leader, it may not have had time to reply. It then counts as cut off only if
		// the failure detectors agree, and its node has been up for a while.
		if unheard && serving[n].SinceMS <= electionMS {
			state, _ := ev.detectorState(n, true) // true: the node answers
			suspected := state == "suspect" || state == "dead"
			unheard = suspected && ev.v.Statuses[n].UptimeMS > message.HealthyLag.Milliseconds()
		}

		cutFromLeader := c.Leader != nil && ev.cuts.separates(n, *c.Leader)
		cutFromMajority := c.Leader == nil && !slices.Contains(able, n)
		if unheard || cutFromLeader || cutFromMajority {
			c.CutOff = append(c.CutOff, n)
		}
	}

	// An owner forgets its leader when it begins an election. If all still know one, they have not noticed its loss yet.
	if c.Leader == nil && !slices.ContainsFunc(able, func(n message.NodeID) bool { return serving[n].Leader == nil }) {
		ev.unnoticed = append(ev.unnoticed, c.ID)
	}
}

// replica finds a replica of company c, started or not, in the status of its node.
func replica(s message.NodeStatus, c message.CompanyID, id uint64) (message.ReplicaStatus, bool) {
	for _, r := range slices.Concat(s.Replicas, s.Unstarted) {
		if r.Company == c && r.Replica == id {
			return r, true
		}
	}
	return message.ReplicaStatus{}, false
}

// setState derives a company's state from its classified owners, and returns what it needs to become available. servers are the
// owners that serve, and absent the new owners that do not answer.
func (ev *evaluator) setState(c *Company, servers, absent []message.NodeID) []need {
	serving, majority := len(servers), len(c.Owners)/2+1
	slices.Sort(c.Missing)
	n := need{k: majority - serving, of: c.Missing} // the missing owners that must return for a majority
	if len(ev.d.Settings.Topology) > 0 {
		n.with = servers
	}

	// The first case that matches decides, so those that make the company unavailable come before those that degrade it.
	switch id, held := HeldBy(ev.v.Faults); {
	case held && id == c.ID && serving >= majority:
		c.State, c.Why = Unavailable, Held
	case serving < majority:
		c.State, c.Leader = Unavailable, nil // a node that still claims to lead cannot commit
		why := fmt.Sprintf("%d of %d owners available, %d needed", serving, len(c.Owners), majority)
		if c.Why != "" {
			why += "; " + c.Why
		}
		c.Why = why
		if n.k > len(n.of) { // even all missing owners together would be too few
			if !c.awaitsRepair() {
				c.Why += "; reviving the unreachable owners will not be enough; check the logs of " + nodes(c.Broken)
			}
			return nil
		}
		c.Revive, _ = ev.cachedSearch([]need{n})
		c.Why += "; " + ev.returnAdvice(c.Revive)
		return []need{n}
	case c.Leader == nil && len(c.CutOff) == serving:
		c.State = Unavailable
		c.Why = fmt.Sprintf("%d of %d owners available, but none can reach a majority", serving, len(c.Owners))
		if len(n.with) > 0 && !joined(n, ev.islands(nil)) { // a relay is down
			if sets, _ := ev.cachedSearch([]need{n}); len(sets) > 0 {
				c.Revive = sets
				c.Why += "; " + alternatives(sets, ev.states)
				return []need{n}
			}
		}
	case c.Leader == nil:
		c.State = Unavailable
		c.Why = "no leader: " + ev.noLeaderReason(c.ID)
	case c.ID != 0 && ev.v.Statuses[*c.Leader].Boot > ev.d.Node(*c.Leader).Boot:
		// The directory has not recorded the leader's latest start.
		c.State = Unavailable
		c.Leader = nil
		c.Why = AwaitsDirectory
	case announces(ev.v.Statuses[*c.Leader], c.ID):
		c.State = Unavailable
		c.Leader = nil
		c.Why = awaitsLeases
	case len(c.Missing)+len(c.Broken) > 0:
		c.State = Degraded
		if c.Why == "" {
			c.Why = fmt.Sprintf("%d of %d owners missing", len(c.Missing)+len(c.Broken), len(c.Owners))
		}
	case len(c.CutOff) > 0:
		c.State = Degraded
		c.Why = nodes(c.CutOff) + " cut off from the leader, node " + c.Leader.String()
	case len(c.CatchingUp) > 0:
		c.State = Degraded
		c.Why = nodes(c.CatchingUp) + " catching up"
	case len(absent) > 0:
		c.State = Degraded
		c.Why = "waiting for " + nodes(absent) + " to respond and join"
	case ev.lacksNodes(c.ID):
		c.State = Degraded
		c.Why = fmt.Sprintf("it should have %d owners, but too few nodes are reachable", ring.Wanted(ev.d, c.ID))
	case ev.lacksSpace(c.ID):
		c.State = Degraded
		c.Why = fmt.Sprintf("it should have %d owners, but no other node has space for it", ring.Wanted(ev.d, c.ID))
	case ev.d.Company(c.ID).Image != "" && len(c.Owners) < ring.Wanted(ev.d, c.ID):
		c.State = Degraded
		c.Why = awaitsOwner
	}
	return nil
}

// announces reports whether a node's replica of a company is still announcing a new generation to the other nodes.
func announces(s message.NodeStatus, c message.CompanyID) bool {
	return slices.ContainsFunc(s.Replicas, func(r message.ReplicaStatus) bool { return r.Company == c && r.Announcing })
}

// registers evaluates the register shards, and returns what they need to become available.
func (ev *evaluator) registers() (needs []need) {
	d := ev.d.Registers
	r := Registers{
		State:  Healthy,
		Epoch:  d.Epoch,
		Moving: len(d.Next) > 0,
		Down:   []message.NodeID{},
		Revive: [][]message.NodeID{},
	}
	// Store r on every return. The fields that are added here are not cached, so they are set even if r comes from the cache.
	defer func() {
		ev.report.Registers = r
		ev.report.Registers.Liars = ev.v.Liars
		ev.report.Registers.NoneSeen = !slices.ContainsFunc(ev.report.Nodes, ev.mayStoreRegisters)
	}()

	for _, l := range ev.v.Liars {
		ev.warn("node %s was caught lying: %s; run `reg evidence %s FILE` to save the proof, or `reg forgive %s` to discard it",
			l.Node, l.What, l.Node, l.Node)
	}
	if len(d.Members) == 0 {
		return nil
	}

	// Reuse the result of an earlier evaluation. memory discards it when the directory or the state of a node changes.
	if known := ev.memory().registers; known != nil {
		r = known.report
		return known.needs
	}
	defer func() { ev.memory().registers = &shards{r, needs} }()

	// A member is up if its node answers with the same data directory (incarnation), and its disk responds.
	up := map[message.Member]bool{}
	for _, m := range append(slices.Clone(d.Members), d.Next...) {
		s, ok := ev.answers(m.Node)
		up[m] = ok && s.Incarnation == m.Incarnation && s.DiskStalledMS == 0
		if !up[m] && !slices.Contains(r.Down, m.Node) {
			r.Down = append(r.Down, m.Node)
		}
	}
	slices.Sort(r.Down)

	// During a reconfiguration, a shard can have an old and a new group of replicas. Its state is the worse of theirs.
	r.Shards = ring.Shards
	r.spare = len(d.Members)
	for shard := range r.Shards {
		state := Healthy
		for _, group := range ring.Groups(d, shard) {
			s, spare, n := ev.group(group, up)
			state = worse(state, s)
			r.spare = min(r.spare, spare)
			if n.k > 0 {
				needs = append(needs, n)
			}
		}
		switch state {
		case Degraded:
			r.Degraded++
		case Unavailable:
			r.Unavailable++
		}
		r.State = worse(r.State, state)
	}

	if sets, _ := ev.cachedSearch(needs); len(sets) > 0 {
		r.Revive = sets
	}
	return needs
}

// mayStoreRegisters reports whether a node responds and may store a register. Every register takes memory in the node's index,
// so a node that reports no memory for registers has none.
func (ev *evaluator) mayStoreRegisters(n Node) bool {
	use := ev.v.Statuses[n.ID].MemoryUse
	return n.Answers && (use == nil || use.Registers > 0)
}

// group evaluates one replica group of a shard. It returns the group's state, how many available replicas it has beyond the
// quorum, and what it needs to become available. A member whose node answers but has lost its disk cannot return, because that
// node is now a different member.
func (ev *evaluator) group(group []message.Member, up map[message.Member]bool) (_ State, spare int, _ need) {
	want := registerQuorum(ev.d.Settings, len(group))
	there := 0
	var down []message.NodeID
	for _, m := range group {
		if up[m] {
			there++
		} else if _, answers := ev.answers(m.Node); !answers {
			down = append(down, m.Node)
		}
	}
	slices.Sort(down)
	switch {
	case there < want && want-there <= len(down):
		return Unavailable, 0, need{k: want - there, of: down}
	case there < want: // no return of nodes can restore it
		return Unavailable, 0, need{}
	case there < len(group):
		return Degraded, there - want, need{}
	}
	return Healthy, there - want, need{}
}

// registerQuorum returns how many of its replicas a write to a register needs.
func registerQuorum(s message.Settings, replicas int) int {
	switch {
	case s.Signed:
		return signed.Quorum(replicas)
	case s.Acks == "all":
		return replicas
	}
	return registers.Quorum(replicas)
}
