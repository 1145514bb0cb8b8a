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

// company evaluates one company, and returns what it needs to become available.
func (j *evaluator) company(d *message.Company) (Company, []need) {
	c := Company{ID: d.ID, State: Healthy, Owners: []message.NodeID{}, Missing: []message.NodeID{}, Broken: []message.NodeID{},
		CatchingUp: []message.NodeID{}, CutOff: []message.NodeID{}, Revive: [][]message.NodeID{}}
	var applied, term uint64
	var absent []message.NodeID  // new owners that do not answer; they have no vote yet, so they are not Missing
	var loading []message.NodeID // founders of a new generation that have not started their replicas
	serving := map[message.NodeID]message.ReplicaStatus{}
	for _, o := range d.Owners {
		s, ok := j.answers(o.Node)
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
		r, ok := replica(s, d.ID, o.Replica)
		// Trust only a node's claim about itself, because a follower may not have noticed the leader's death yet. A leader
		// whose disk hangs stays until its next write, which causes an election.
		if r.State == "" && r.Leader != nil && *r.Leader == o.Node && r.Term >= term {
			c.Leader, term = new(o.Node), r.Term
		}
		if s.DiskStalledMS > 0 {
			r.State = "its disk does not respond"
		}
		if !ok || r.State != "" {
			c.Broken = append(c.Broken, o.Node)
			if r.State != "" {
				c.Why = fmt.Sprintf("the replica on node %s is not serving: %s", o.Node, r.State)
			} else if d.Generation > 0 && slices.ContainsFunc(d.Founders, func(f message.Founder) bool { return f.Replica == o.Replica && f.Incarnation == s.Incarnation }) {
				loading = append(loading, o.Node)
				c.Why = "the restored data is still loading on " + nodes(loading)
			}
			continue
		}
		serving[o.Node] = r
		applied = max(applied, r.Applied)
	}
	for _, n := range c.Owners {
		if r, ok := serving[n]; ok && (lags(r, serving) || applied > r.Applied && saysBehind(j.v.Statuses[n], r)) && !slices.Contains(c.CatchingUp, n) {
			c.CatchingUp = append(c.CatchingUp, n)
		}
	}
	if half := len(c.Owners) / 2; len(serving) <= half && len(serving)+len(loading) > half {
		c.State, c.Leader, j.loading = Unavailable, nil, append(j.loading, c.ID)
		return c, nil
	}
	j.cutOff(&c, serving)
	return c, j.setState(&c, slices.Sorted(maps.Keys(serving)), absent)
}

// AwaitsDirectory is the Why of a company whose leader refuses requests, because it may have missed a recovery while it was down.
const AwaitsDirectory = "the elected owner has restarted, and cannot serve until it reaches a majority of the directory's owners"

// awaitsLeases is the Why of a company whose leader refuses requests, because some node may still have leases on its old data.
const awaitsLeases = "after a restore or a recovery, the elected owner waits up to 31 s for all live nodes to drop their leases; check for broken links"

// electionMS is the time that a replica may need to find its leader.
const electionMS = 1000

// Stranded reports whether a replica has had no leader for longer than an election takes. A leader with a stalled disk keeps
// claiming to lead, so stranded replicas do not count toward its majority.
func Stranded(r message.ReplicaStatus) bool {
	return r.Leader == nil && r.SinceMS > electionMS && !r.Held
}

// saysBehind reports whether a node's report that it has not caught up applies to its replica r. The node also reports that while
// another of its companies stays without a leader.
func saysBehind(s message.NodeStatus, r message.ReplicaStatus) bool {
	return !s.CaughtUp && (r.Leader == nil || !slices.ContainsFunc(s.Replicas, Stranded))
}

// cutOff finds the serving owners that cannot reach the leader or, if there is none, a majority.
func (j *evaluator) cutOff(c *Company, serving map[message.NodeID]message.ReplicaStatus) {
	living := slices.Sorted(maps.Keys(serving))
	able := MayLead(living, len(c.Owners), j.cuts)
	following := len(slices.DeleteFunc(slices.Collect(maps.Values(serving)), Stranded))
	if c.Leader != nil && (!slices.Contains(able, *c.Leader) || 2*following <= len(c.Owners) && following < len(serving)) && !slices.Contains(c.Broken, *c.Leader) {
		c.Leader = nil // it has not yet noticed that it lost its majority
	}
	for _, n := range living {
		// Only the leader knows of a real fault that loses a follower's replies.
		unheard := c.Leader != nil && slices.Contains(serving[*c.Leader].Unheard, n) && j.v.Statuses[n].Work == ""
		if unheard && serving[n].SinceMS <= electionMS { // the replica is starting and has not replied yet, or its leader is new
			state, _ := j.detectorState(n, true)
			unheard = (state == "suspect" || state == "dead") && j.v.Statuses[n].UptimeMS > message.HealthyLag.Milliseconds()
		}
		if unheard || c.Leader != nil && j.cuts.separates(n, *c.Leader) || c.Leader == nil && !slices.Contains(able, n) {
			c.CutOff = append(c.CutOff, n)
		}
	}
	// An owner forgets its leader when it begins an election.
	if c.Leader == nil && !slices.ContainsFunc(able, func(n message.NodeID) bool { return serving[n].Leader == nil }) {
		j.unnoticed = append(j.unnoticed, c.ID)
	}
}

func replica(s message.NodeStatus, c message.CompanyID, id uint64) (message.ReplicaStatus, bool) {
	for _, r := range slices.Concat(s.Replicas, s.Unstarted) {
		if r.Company == c && r.Replica == id {
			return r, true
		}
	}
	return message.ReplicaStatus{}, false
}

// setState derives a company's state from its classified owners.
func (j *evaluator) setState(c *Company, servers, absent []message.NodeID) []need {
	serving, majority := len(servers), len(c.Owners)/2+1
	slices.Sort(c.Missing)
	n := need{k: majority - serving, of: c.Missing}
	if len(j.d.Settings.Topology) > 0 {
		n.with = servers
	}
	switch id, held := HeldBy(j.v.Faults); {
	case held && id == c.ID && serving >= majority:
		c.State, c.Why = Unavailable, Held
	case serving < majority:
		c.State, c.Leader = Unavailable, nil // a node that still claims to lead cannot commit
		why := fmt.Sprintf("%d of %d owners available, %d needed", serving, len(c.Owners), majority)
		if c.Why != "" {
			why += "; " + c.Why
		}
		c.Why = why
		if n.k > len(n.of) {
			c.Why += "; reviving the unreachable owners will not be enough; check the logs of " + nodes(c.Broken)
			return nil
		}
		c.Revive, _ = j.cachedSearch([]need{n})
		c.Why += "; " + restartAdvice(c.Revive, j.states, j.v.Faults)
		return []need{n}
	case c.Leader == nil && len(c.CutOff) == serving:
		c.State, c.Why = Unavailable, fmt.Sprintf("%d of %d owners available, but none can reach a majority", serving, len(c.Owners))
		if len(n.with) > 0 && !joined(n, j.islands(nil)) { // a relay is down
			if sets, _ := j.cachedSearch([]need{n}); len(sets) > 0 {
				c.Revive, c.Why = sets, c.Why+"; "+alternatives(sets, j.states)
				return []need{n}
			}
		}
	case c.Leader == nil:
		c.State, c.Why = Unavailable, "no leader: "+j.noLeaderReason(c.ID)
	case c.ID != 0 && j.v.Statuses[*c.Leader].Boot > j.d.Node(*c.Leader).Boot:
		c.State, c.Leader, c.Why = Unavailable, nil, AwaitsDirectory
	case slices.ContainsFunc(j.v.Statuses[*c.Leader].Replicas, func(r message.ReplicaStatus) bool { return r.Company == c.ID && r.Announcing }):
		c.State, c.Leader, c.Why = Unavailable, nil, awaitsLeases
	case len(c.Missing)+len(c.Broken) > 0:
		c.State = Degraded
		if c.Why == "" {
			c.Why = fmt.Sprintf("%d of %d owners missing", len(c.Missing)+len(c.Broken), len(c.Owners))
		}
	case len(c.CutOff) > 0:
		c.State, c.Why = Degraded, nodes(c.CutOff)+" cut off from the leader, node "+c.Leader.String()
	case len(c.CatchingUp) > 0:
		c.State, c.Why = Degraded, nodes(c.CatchingUp)+" catching up"
	case len(absent) > 0:
		c.State, c.Why = Degraded, "waiting for "+nodes(absent)+" to respond and join"
	case j.lacksNodes(c.ID):
		c.State, c.Why = Degraded, fmt.Sprintf("it should have %d owners, but too few nodes are reachable", ring.Wanted(j.d, c.ID))
	case j.lacksSpace(c.ID):
		c.State, c.Why = Degraded, fmt.Sprintf("it should have %d owners, but no other node has space for it", ring.Wanted(j.d, c.ID))
	}
	return nil
}

// registers evaluates the register shards, and returns what they need to become available.
func (j *evaluator) registers() (needs []need) {
	d := j.d.Registers
	r := Registers{State: Healthy, Epoch: d.Epoch, Moving: len(d.Next) > 0, Down: []message.NodeID{}, Revive: [][]message.NodeID{}}
	defer func() {
		j.report.Registers = r
		j.report.Registers.Liars = j.v.Liars
		j.report.Registers.NoneSeen = !slices.ContainsFunc(j.report.Nodes, j.mayStoreRegisters)
	}()
	for _, l := range j.v.Liars {
		j.warn("node %s was caught lying: %s; run `reg evidence %s FILE` to save the proof, or `reg forgive %s` to discard it", l.Node, l.What, l.Node, l.Node)
	}
	if len(d.Members) == 0 {
		return nil
	}
	if known := j.memory().registers; known != nil {
		r = known.report
		return known.needs
	}
	defer func() { j.memory().registers = &shards{r, needs} }()
	up := map[message.Member]bool{}
	for _, m := range append(slices.Clone(d.Members), d.Next...) {
		s, ok := j.answers(m.Node)
		if up[m] = ok && s.Incarnation == m.Incarnation && s.DiskStalledMS == 0; !up[m] && !slices.Contains(r.Down, m.Node) {
			r.Down = append(r.Down, m.Node)
		}
	}
	slices.Sort(r.Down)
	r.Shards, r.spare = ring.Shards, len(d.Members)
	for shard := range r.Shards {
		state := Healthy
		for _, group := range ring.Groups(d, shard) {
			s, spare, n := j.group(group, up)
			state, r.spare = worse(state, s), min(r.spare, spare)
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
	if sets, _ := j.cachedSearch(needs); len(sets) > 0 {
		r.Revive = sets
	}
	return needs
}

// mayStoreRegisters reports whether a node responds and does not rule out that it stores a register. Each one takes memory in the
// node's index.
func (j *evaluator) mayStoreRegisters(n Node) bool {
	use := j.v.Statuses[n.ID].MemoryUse
	return n.Answers && (use == nil || use.Registers > 0)
}

// group evaluates one replica group of a shard, and counts its available replicas beyond the quorum. A member whose disk was lost
// cannot return, because its node is now a different member.
func (j *evaluator) group(group []message.Member, up map[message.Member]bool) (_ State, spare int, _ need) {
	want := j.registerQuorum(len(group))
	there := 0
	var down []message.NodeID
	for _, m := range group {
		if up[m] {
			there++
		} else if _, answers := j.answers(m.Node); !answers {
			down = append(down, m.Node)
		}
	}
	slices.Sort(down)
	switch {
	case there < want && want-there <= len(down):
		return Unavailable, 0, need{k: want - there, of: down}
	case there < want:
		return Unavailable, 0, need{}
	case there < len(group):
		return Degraded, there - want, need{}
	}
	return Healthy, there - want, need{}
}

// registerQuorum returns how many of its replicas a write to a register needs.
func (j *evaluator) registerQuorum(replicas int) int {
	switch {
	case j.d.Settings.Signed:
		return signed.Quorum(replicas)
	case j.d.Settings.Acks == "all":
		return replicas
	}
	return registers.Quorum(replicas)
}
