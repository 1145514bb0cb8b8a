package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

const (
	lowDiskSpace = 256 << 20 // bytes
	maxClockSkew = 500       // milliseconds
	unknown      = "unknown" // the node does not respond, and no launcher knows its state
	silent       = "silent"  // the node's process is running but does not respond
)

// evaluator holds the state of one call of Evaluate.
type evaluator struct {
	v                View
	cache            *Memory
	d                *message.Directory
	states           map[message.NodeID]string
	cuts             Cuts                // by injected faults, or by the loss of a relay
	mayBePartitioned bool                // the failure detectors suggest that other links are cut too
	neighbors        [][]message.NodeID  // by node; computed on first use
	relays           []bool              // by node
	unnoticed        []message.CompanyID // their owners still follow a leader that is lost
	loading          []message.CompanyID // unavailable only until their owners have loaded the data of a restore or a recovery
	full             string              // which companies are nearly full, for the verdict
	report           Report
}

// newEvaluator returns an evaluator that knows the state of each node.
func newEvaluator(v View) *evaluator {
	j := &evaluator{
		v:      v,
		d:      cmp.Or(v.Directory, &message.Directory{}),
		states: map[message.NodeID]string{},
		report: Report{
			Revive:    [][]message.NodeID{},
			Nodes:     []Node{},
			Companies: []Company{},
			Warnings:  []string{},
			Faults:    append([]Fault{}, v.Faults...),
		},
	}
	j.cuts = CutBy(v.Faults, len(j.d.Nodes))
	j.nodes()
	return j
}

// Evaluate analyzes a view and returns the report.
func Evaluate(v View) Report {
	j := newEvaluator(v)
	d := j.d
	j.cutByTopology()
	j.certificates()
	j.warnPartitions()
	j.cluster()
	j.findUnplaced()
	var needs []need
	for i := range d.Companies {
		c, wants := j.company(&d.Companies[i])
		j.report.Companies = append(j.report.Companies, c)
		needs = append(needs, wants...)
	}
	j.confirmCatchingUp()
	j.capacities()
	j.oldClients()
	j.cutByProbes()
	j.setKillCosts()
	j.distances()
	j.slowDisks()
	wants := j.registers()
	j.placement()
	j.warnOfReplacements()
	j.verdict(append(needs, wants...))
	j.report.Cluster.Tolerates, j.report.Partial = j.tolerates(), j.partial()
	return j.report
}

func (j *evaluator) nodes() {
	for _, n := range j.d.Present() {
		s, answers := j.v.Statuses[n.ID]
		state := j.v.Processes[n.ID]
		switch {
		case answers && state != "paused" && state != "dead":
			state = "alive"
		case state == "":
			state = unknown
		case state == "alive":
			state = silent
		}
		answers = answers && state == "alive" // a reply may have been in flight when the process stopped
		j.states[n.ID] = state
		if n.Leaving && !ring.Holds(j.d, n.ID) {
			j.report.drained = append(j.report.drained, n.ID)
		}
		x := Node{ID: n.ID, State: state, Answers: answers}
		x.Detector, x.DetectedBy = j.detectorState(n.ID, answers)
		if answers {
			x.CatchingUp, x.DiskFree, x.Version, x.Memory = !s.CaughtUp, s.DiskFree, s.Version, s.Memory
			if u := s.MemoryUse; u != nil {
				x.MemoryLimit = u.Limit
				if u.Full() {
					j.warn("node %s is using %s of memory, but its limit is %s; run `memory` for a breakdown", n.ID, message.RoughSize(u.Resident), message.RoughSize(u.Limit))
				}
			}
			if c, ok := j.v.Clocks[n.ID]; ok && !c.Unmeasured {
				x.Clock = &c
			}
			if s.DiskTotal > 0 && s.DiskFree < lowDiskSpace {
				j.warn("node %s has only %s of disk space left; free some before the disk fills up", n.ID, message.RoughSize(s.DiskFree))
			}
		}
		j.report.Nodes = append(j.report.Nodes, x)
	}
	for _, x := range j.report.Nodes {
		if c := x.Clock; c != nil && max(c.AheadMS, -c.AheadMS)-c.WithinMS > maxClockSkew {
			j.warn("the clock of node %s is off by %d ms, which affects log timestamps and certificate checks", x.ID, c.AheadMS)
		}
	}
}

// answers returns a node's status, and whether the node replied and is still alive.
func (j *evaluator) answers(n message.NodeID) (message.NodeStatus, bool) {
	s, ok := j.v.Statuses[n]
	return s, ok && j.states[n] == "alive"
}

// detectorState returns the state of a node that most failure detectors report, and the other nodes that report it. A node that
// answers counts itself as alive. Otherwise the minority side of a partition could tie with the rest of the majority side.
func (j *evaluator) detectorState(id message.NodeID, answers bool) (string, []message.NodeID) {
	votes, by := map[string]int{}, map[string][]message.NodeID{}
	for _, n := range j.d.Nodes {
		for _, b := range j.v.Statuses[n.ID].Detector {
			if b.Node == id && n.ID != id {
				votes[b.State]++
				by[b.State] = append(by[b.State], n.ID)
			}
		}
	}
	if answers && len(votes) > 0 {
		votes["alive"]++
	}
	best := ""
	for state, n := range votes {
		if n > votes[best] || n == votes[best] && state > best {
			best = state
		}
	}
	return best, by[best]
}

// confirmCatchingUp corrects the nodes that report that they have not caught up only because they reach no leader in some company.
func (j *evaluator) confirmCatchingUp() {
	for i := range j.report.Nodes {
		n := &j.report.Nodes[i]
		leaderless := func(c Company) bool {
			return c.Leader == nil && slices.Contains(c.Owners, n.ID) || slices.Contains(c.CutOff, n.ID)
		}
		behind := func(c Company) bool { return slices.Contains(c.CatchingUp, n.ID) && !leaderless(c) }
		if n.CatchingUp && slices.ContainsFunc(j.report.Companies, leaderless) {
			n.CatchingUp = slices.ContainsFunc(j.report.Companies, behind)
		}
	}
}

func (j *evaluator) cluster() {
	s := j.d.Settings
	c := Cluster{ID: s.Cluster, Nodes: len(j.d.Present()), Versions: []string{}, Epoch: j.d.Epoch, Replicas: ring.CompanyFactor(j.d),
		RegisterReplicas: ring.RegisterFactor(j.d), Signed: s.Signed, Acks: s.Acks, Memory: s.Memory}
	c.registersGrow = ring.FullMembers(j.d) > j.d.Registers.Replicas
	for i, n := range j.d.Present() {
		if memory := j.d.Memory(n.ID); i == 0 {
			c.Memory, c.MaxMemory = memory, memory
		} else {
			c.Memory, c.MaxMemory = min(c.Memory, memory), max(c.MaxMemory, memory)
		}
	}
	if c.MaxMemory == c.Memory {
		c.MaxMemory = 0
	}
	if id, some := j.d.ActiveMaster(); some {
		c.Master = &id
	}
	c.Snapshots, c.SnapshotMS = len(j.d.Snapshots), j.d.NewestSnapshotMS()
	c.ReplaceAfterMS, c.Cache, c.WriteBack, c.Runs = -1, s.Cache, s.WriteBack, s.Runs
	if ms, ever := s.ReplacementDelay(); ever {
		c.ReplaceAfterMS = ms
	}
	c.Cache = cmp.Or(c.Cache, message.DefaultCache)
	c.Acks = cmp.Or(c.Acks, "majority")
	for _, n := range j.report.Nodes {
		if n.Answers {
			c.Answering++
			if !slices.Contains(c.Versions, n.Version) {
				c.Versions = append(c.Versions, n.Version)
			}
		}
	}
	slices.Sort(c.Versions)
	if len(c.Versions) > 1 {
		j.warn("the nodes run %d different versions (%s); restart the nodes that run an older one", len(c.Versions), strings.Join(c.Versions, ", "))
	}
	// A cluster that was created with fewer nodes than replicas is compared with its original size.
	if c.Nodes < min(c.Replicas, max(s.Nodes, j.d.Replicas)) {
		tolerated := "no node failure"
		if n := (c.Nodes - 1) / 2; n > 0 {
			tolerated = "only " + count(n, "node failure")
		}
		j.warn("nodes were removed, so each company has %s instead of %d and tolerates %s; add a node", count(c.Nodes, "owner"), c.Replicas, tolerated)
	}
	j.report.Cluster = c
}

func (j *evaluator) warn(format string, args ...any) {
	j.report.Warnings = append(j.report.Warnings, fmt.Sprintf(format, args...))
}

// verdict writes the one-line summary, and finds the nodes whose return would restore availability.
func (j *evaluator) verdict(needs []need) {
	r := &j.report
	r.State = r.Registers.State
	var lost, split, leaderless, underReplicated, cutOff, behind, waiting []message.CompanyID
	var parts []string
	for _, c := range r.Companies {
		r.State = worse(r.State, c.State)
		switch {
		case slices.Contains(j.loading, c.ID):
		case c.Why == Held:
			parts = append(parts, "company "+c.ID.String()+" is held")
		case c.State == Unavailable && 2*(len(c.Missing)+len(c.Broken)) >= len(c.Owners):
			lost = append(lost, c.ID)
		case c.State == Unavailable && len(c.CutOff) > 0 && len(c.CutOff)+len(c.Missing)+len(c.Broken) == len(c.Owners):
			split = append(split, c.ID)
		case c.State == Unavailable:
			leaderless = append(leaderless, c.ID)
		case len(c.Missing)+len(c.Broken) > 0 || j.lacksNodes(c.ID) || j.lacksSpace(c.ID):
			underReplicated = append(underReplicated, c.ID)
		case len(c.CutOff) > 0:
			cutOff = append(cutOff, c.ID)
		case len(c.CatchingUp) > 0:
			behind = append(behind, c.ID)
		case c.State == Degraded:
			waiting = append(waiting, c.ID)
		}
	}
	sets, exact := j.cachedSearch(needs)
	r.Exact = exact
	if len(sets) > 0 {
		r.Revive = sets
	}
	if len(r.Companies) == 0 {
		r.State, r.Verdict = Unavailable, "unavailable: no information about the cluster"
		return
	}
	if len(lost) > 0 {
		parts = append(parts, companies(lost)+" no majority")
	}
	if len(j.loading) > 0 {
		parts = append(parts, companies(j.loading)+" yet to load the restored data")
	}
	if len(split) > 0 {
		parts = append(parts, companies(split)+" no majority of owners that can reach each other")
	}
	if len(leaderless) > 0 {
		parts = append(parts, companies(leaderless)+" a majority but no leader yet ("+j.noLeaderReason(leaderless...)+")")
	}
	// Registers that probably do not exist are named only if nothing else explains the state.
	if n := r.Registers.Unavailable; n > 0 && (!r.Registers.NoneSeen || len(parts) == 0) {
		lack := "have no quorum"
		if j.d.Settings.Acks == "all" && !j.d.Settings.Signed {
			lack = "are missing a replica (acks all requires every one)"
		}
		subject := fmt.Sprintf("%d of %s", n, count(r.Registers.Shards, "register shard"))
		if r.Registers.NoneSeen {
			subject = "registers (if any exist)"
			if n < r.Registers.Shards {
				subject = "some " + subject
			}
		}
		parts = append(parts, subject+" "+lack)
	}
	unblocked := func(id message.CompanyID) bool {
		return id == 0 || len(r.Companies[id].Missing)+len(r.Companies[id].Broken) == 0
	}
	if heap := slices.DeleteFunc(slices.Clone(underReplicated), unblocked); len(heap) > 0 && j.d.Settings.Acks == "all" {
		parts = append(parts, "writes to companies "+list(heap)+" are blocked until all of their owners are reachable")
	}
	if r.State == Degraded {
		parts = j.degradedReasons(underReplicated, cutOff, behind, waiting)
	}
	starting := j.unanswering(true)
	if len(starting) > 0 {
		parts = append(parts, nodesAre(starting)+" still starting")
	}
	if faults := slices.Concat(j.nodeFaults(), j.expired(), j.restore(), j.resizing(), j.copies()); len(faults) > 0 {
		r.State, parts = worse(r.State, Degraded), append(parts, faults...)
	}
	if rejoining := j.rejoining(); len(rejoining) > 0 && r.State == Healthy { // otherwise the verdict has the cause
		r.State = Degraded
		parts = append(parts, nodesAre(rejoining)+" catching up after a start")
	}
	var failing []string
	if r.Backup, failing = j.backups(); len(failing) > 0 {
		r.State, parts = worse(r.State, Degraded), append(parts, failing...)
	}
	switch {
	case r.State == Healthy:
		r.Verdict = fmt.Sprintf("healthy: %s, %s, all replicas available", count(len(j.d.Present()), "node"), count(len(r.Companies)-1, "company"))
		if n, all := r.Cluster.Answering, len(j.d.Present()); n < all { // the other nodes have been replaced
			r.Verdict = fmt.Sprintf("healthy: %s, all replicas available; %d of %s reachable", count(len(r.Companies)-1, "company"), n, count(all, "node"))
		}
		if j.full != "" {
			r.Verdict += "; " + j.full
		}
		if len(r.Warnings) > 0 {
			r.Verdict += fmt.Sprintf("; %s", count(len(r.Warnings), "warning"))
		}
	default:
		r.Verdict = string(r.State) + ": " + strings.Join(parts, ", ")
	}
	if len(sets) > 0 {
		r.Verdict += "; " + restartAdvice(sets, j.states, j.v.Faults)
		if !exact && len(sets) == 1 {
			r.Verdict += " (fewer nodes may be enough)"
		}
		// Without a launcher, a node that has lost its data looks like one that is down.
		switch {
		case len(starting) > 0, !slices.ContainsFunc(sets[0], func(n message.NodeID) bool { return j.states[n] == unknown }):
		case r.Cluster.Answering == 0:
			r.Verdict += "; no node answers, so first check this machine's connection to the cluster"
		case slices.Contains(lost, 0):
			r.Verdict += "; if those nodes have lost their data, rescue the rest with `dmalloc snap salvage`"
		case len(lost) > 0:
			r.Verdict += "; if those nodes have lost their data, run `recover " + lost[0].String() + "`"
		case j.d.Settings.Acks != "all":
			r.Verdict += "; if those nodes have lost their data, run `recover registers`"
		}
	} else if r.State == Unavailable && (len(lost) > 0 || r.Registers.Unavailable > 0) {
		r.Verdict += "; restarting nodes will not help; see the reason given for each company"
	}
	if dead := j.died(); len(dead) > 0 && r.State == Degraded {
		r.Verdict += "; " + restartAdvice([][]message.NodeID{dead}, j.states, j.v.Faults)
	}
	if made := DescribeFaults(j.v.Faults, nil); made != "" {
		r.Verdict += "; " + InjectedPrefix + made
	}
}

// unanswering returns the nodes without a status that are starting, or those that are not.
func (j *evaluator) unanswering(starting bool) (all []message.NodeID) {
	for _, n := range j.report.Nodes {
		if !n.Answers && (n.State == "starting") == starting {
			all = append(all, n.ID)
		}
	}
	return all
}

// died returns the dead nodes that were not killed by an injected fault.
func (j *evaluator) died() (all []message.NodeID) {
	for _, n := range j.report.Nodes {
		if n.State == "dead" && !injected(j.v.Faults, "kill", n.ID) {
			all = append(all, n.ID)
		}
	}
	return all
}

// noLeaderReason explains why companies with a majority have no leader. An owner that knows no leader may be campaigning, or may
// just have started, and its status does not say which.
func (j *evaluator) noLeaderReason(ids ...message.CompanyID) string {
	for _, c := range j.report.Companies {
		if c.ID == ids[0] && (c.Why == AwaitsDirectory || c.Why == awaitsLeases) {
			return c.Why
		}
	}
	for _, n := range j.d.Company(ids[0]).OwnerNodes() { // an owner cannot be elected while it loads its data
		if s, ok := j.answers(n); ok && s.Work != "" {
			return fmt.Sprintf("node %s is %s", n, s.Work)
		}
	}
	reason := "waiting for an election timeout"
	if slices.ContainsFunc(ids, func(id message.CompanyID) bool { return !slices.Contains(j.unnoticed, id) }) {
		reason = "an election is due or in progress"
	}
	if j.mayBePartitioned {
		reason += ", or the network is partitioned"
	}
	return reason
}

// degradedReasons explains why an available cluster is not healthy.
func (j *evaluator) degradedReasons(underReplicated, cutOff, behind, waiting []message.CompanyID) (parts []string) {
	quiet := j.unanswering(false)
	if len(quiet) > 0 {
		parts = append(parts, nodesAre(quiet)+" unreachable")
	}
	var subjects []string
	if len(underReplicated) > 0 {
		subjects = append(subjects, strings.TrimSuffix(strings.TrimSuffix(companies(underReplicated), " has"), " have"))
	}
	explained := len(quiet)+len(underReplicated)+len(cutOff)+len(behind)+len(waiting) > 0
	if r := j.report.Registers; r.Degraded > 0 && !(r.Unused() && explained) {
		subjects = append(subjects, fmt.Sprintf("registers (%d of %s)", r.Degraded, count(r.Shards, "shard")))
	}
	if len(subjects) > 0 {
		verb := "are"
		if len(underReplicated) == 1 && len(subjects) == 1 {
			verb = "is"
		}
		parts = append(parts, strings.Join(subjects, " and ")+" "+verb+" under-replicated")
	}
	if len(j.report.unplaced) > 0 {
		parts = append(parts, companies(j.report.unplaced)+" no space for a new replica")
	}
	if len(cutOff) > 0 {
		parts = append(parts, companies(cutOff)+" owners that are cut off from the leader")
	}
	if len(behind) > 0 {
		parts = append(parts, companies(behind)+" owners that are catching up")
	}
	if len(waiting) > 0 {
		parts = append(parts, companies(waiting)+" new owners that are unreachable")
	}
	return parts
}

// companies returns the start of a sentence, such as "company 1 has" or "companies 1,3 have".
func companies(ids []message.CompanyID) string {
	if len(ids) == 1 {
		if ids[0] == 0 {
			return "the directory (company 0) has"
		}
		return "company " + ids[0].String() + " has"
	}
	return "companies " + list(ids) + " have"
}

func nodesAre(ids []message.NodeID) string {
	if len(ids) == 1 {
		return nodes(ids) + " is"
	}
	return nodes(ids) + " are"
}

func nodes(ids []message.NodeID) string {
	if len(ids) == 1 {
		return "node " + ids[0].String()
	}
	return "nodes " + list(ids)
}
