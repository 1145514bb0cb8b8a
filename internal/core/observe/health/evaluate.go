package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/plural"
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
	cuts             Cuts                // links that are cut by injected faults, by the loss of a relay, or according to probes
	mayBePartitioned bool                // the failure detectors suggest that other links are cut too
	neighbors        [][]message.NodeID  // by node; computed on first use
	relays           []bool              // by node: whether it is running, and so can relay
	unnoticed        []message.CompanyID // companies whose owners still follow a leader that is lost
	loading          []message.CompanyID // unavailable only until their owners have loaded the data of a restore or a recovery
	full             string              // which companies are nearly full, for the verdict
	report           Report
}

// newEvaluator returns an evaluator that knows the state of each node.
func newEvaluator(v View) *evaluator {
	ev := &evaluator{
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
	ev.cuts = CutBy(v.Faults, len(ev.d.Nodes))
	ev.nodes()
	return ev
}

// Evaluate analyzes a view and returns the report.
func Evaluate(v View) Report {
	ev := newEvaluator(v)
	d := ev.d
	ev.cutByTopology()
	ev.certificates()
	ev.warnPartitions()
	ev.cluster()
	ev.findUnplaced()
	ev.findRepairs()

	var needs []need
	for i := range d.Companies {
		c, wants := ev.company(&d.Companies[i])
		ev.report.Companies = append(ev.report.Companies, c)
		needs = append(needs, wants...)
	}

	ev.confirmCatchingUp()
	ev.capacities()
	ev.shortages()
	ev.format()
	ev.cutByProbes()
	ev.setKillCosts()
	ev.distances()
	ev.slowDisks()
	ev.connections()

	wants := ev.registers()
	ev.placement()
	ev.warnOfReplacements()

	ev.verdict(append(needs, wants...))
	ev.report.Cluster.Tolerates = ev.tolerates()
	ev.report.Partial = ev.partial()
	return ev.report
}

// nodes determines the state of each node and adds it to the report, with warnings about its memory, disk and clock.
func (ev *evaluator) nodes() {
	for _, n := range ev.d.Present() {
		s, answers := ev.v.Statuses[n.ID]
		state := ev.v.Processes[n.ID]
		switch {
		case answers && state != "paused" && state != "dead":
			state = "alive"
		case state == "":
			state = unknown
		case state == "alive":
			state = silent
		}
		answers = answers && state == "alive" // a reply may have been in flight when the process stopped
		ev.states[n.ID] = state

		if n.Leaving && !ring.HasReplica(ev.d, n.ID) {
			ev.report.drained = append(ev.report.drained, n.ID)
		}

		x := Node{ID: n.ID, State: state, Answers: answers, Refusal: ev.v.Refusals[n.ID]}
		x.Detector, x.DetectedBy = ev.detectorState(n.ID, answers)
		if answers {
			x.CatchingUp = !s.CaughtUp
			x.DiskFree = s.DiskFree
			x.Version = s.Version
			x.Memory = s.Memory
			if u := s.MemoryUse; u != nil {
				x.MemoryLimit = u.Limit
				if u.Full() {
					ev.warn("node %s is using %s of memory, but its limit is %s; run `memory` for a breakdown",
						n.ID, message.RoughSize(u.Resident), message.RoughSize(u.Limit))
				}
			}
			if c, ok := ev.v.Clocks[n.ID]; ok && !c.Unmeasured {
				x.Clock = &c
			}
			if s.DiskTotal > 0 && s.DiskFree < lowDiskSpace {
				ev.warn("node %s has only %s of disk space left; free some before the disk fills up",
					n.ID, message.RoughSize(s.DiskFree))
			}
		}
		ev.report.Nodes = append(ev.report.Nodes, x)
	}

	for _, x := range ev.report.Nodes {
		c := x.Clock
		if c == nil {
			continue
		}
		certainSkew := max(c.AheadMS, -c.AheadMS) - c.WithinMS
		if certainSkew > maxClockSkew {
			ev.warn("the clock of node %s is off by %d ms, so keys with a TTL may expire that much too early or too late; "+
				"synchronize the clocks of the nodes and of this machine, for example with NTP", x.ID, c.AheadMS)
		}
	}
}

// answers returns a node's status, and whether the node replied and is still alive.
func (ev *evaluator) answers(n message.NodeID) (message.NodeStatus, bool) {
	s, ok := ev.v.Statuses[n]
	return s, ok && ev.states[n] == "alive"
}

// detectorState returns the state of a node that most failure detectors report, and the other nodes that report it. A node that
// answers adds its own vote for "alive". Without that vote, a node on the majority side of a partition could get as many votes
// for "dead" from the minority as for "alive" from its own side.
func (ev *evaluator) detectorState(id message.NodeID, answers bool) (string, []message.NodeID) {
	votes, by := map[string]int{}, map[string][]message.NodeID{}
	for _, n := range ev.d.Nodes {
		for _, b := range ev.v.Statuses[n.ID].Detector {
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
		if n > votes[best] || (n == votes[best] && state > best) { // a tie goes by name, not by map order (HEALTH4)
			best = state
		}
	}
	return best, by[best]
}

// confirmCatchingUp corrects Node.CatchingUp. A node reports that it has not caught up even if it merely reaches no leader in
// some company. Such a node counts as catching up only if it is behind in a company whose leader it does reach.
func (ev *evaluator) confirmCatchingUp() {
	for i := range ev.report.Nodes {
		n := &ev.report.Nodes[i]
		leaderless := func(c Company) bool {
			hasReplica := slices.Contains(c.Owners, n.ID) || slices.Contains(c.CatchingUp, n.ID) // the latter if it is joining
			return (c.Leader == nil && hasReplica) || slices.Contains(c.CutOff, n.ID)
		}
		behind := func(c Company) bool { return slices.Contains(c.CatchingUp, n.ID) && !leaderless(c) }
		if n.CatchingUp && slices.ContainsFunc(ev.report.Companies, leaderless) {
			n.CatchingUp = slices.ContainsFunc(ev.report.Companies, behind)
		}
	}
}

// cluster fills in Report.Cluster, and warns about mixed versions and too few nodes.
func (ev *evaluator) cluster() {
	s := ev.d.Settings
	c := Cluster{
		ID:               s.Cluster,
		Nodes:            len(ev.d.Present()),
		Versions:         []string{},
		Epoch:            ev.d.Epoch,
		Replicas:         ring.CompanyFactor(ev.d),
		RegisterReplicas: ring.RegisterFactor(ev.d),
		Signed:           s.Signed,
		Acks:             s.Acks,
		Memory:           s.Memory,
	}
	c.registersGrow = ring.FullMembers(ev.d) > ev.d.Registers.Replicas

	for i, n := range ev.d.Present() {
		if memory := ev.d.Memory(n.ID); i == 0 {
			c.Memory, c.MaxMemory = memory, memory
		} else {
			c.Memory = min(c.Memory, memory)
			c.MaxMemory = max(c.MaxMemory, memory)
		}
	}
	if c.MaxMemory == c.Memory {
		c.MaxMemory = 0
	}

	if id, some := ev.d.ActiveMaster(); some {
		c.Master = &id
	}
	c.Snapshots = len(ev.d.Snapshots)
	c.SnapshotMS = ev.d.NewestSnapshotMS()
	c.ReplaceAfterMS = -1 // never, unless the settings have a delay
	c.Cache = s.Cache
	c.WriteBack = s.WriteBack
	c.Runs = s.Runs
	if ms, ever := s.ReplacementDelay(); ever {
		c.ReplaceAfterMS = ms
	}
	c.Cache = cmp.Or(c.Cache, message.DefaultCache)
	c.Acks = cmp.Or(c.Acks, "majority")

	for _, n := range ev.report.Nodes {
		if n.Answers {
			c.Answering++
			if !slices.Contains(c.Versions, n.Version) {
				c.Versions = append(c.Versions, n.Version)
			}
		}
	}
	slices.Sort(c.Versions)
	if len(c.Versions) > 1 {
		ev.warn("the nodes run %d different versions (%s); restart the nodes that run an older one",
			len(c.Versions), strings.Join(c.Versions, ", "))
	}

	// A cluster that was created with fewer nodes than replicas is compared with its original size.
	if c.Nodes < min(c.Replicas, max(s.Nodes, ev.d.Replicas)) {
		tolerated := "no node failure"
		if n := (c.Nodes - 1) / 2; n > 0 {
			tolerated = "only " + plural.Count(n, "node failure")
		}
		ev.warn("nodes were removed, so each company has %s instead of %d and tolerates %s; add a node",
			plural.Count(c.Nodes, "owner"), c.Replicas, tolerated)
	}
	ev.report.Cluster = c
}

func (ev *evaluator) warn(format string, args ...any) {
	ev.report.Warnings = append(ev.report.Warnings, fmt.Sprintf(format, args...))
}

// troubledCompanies groups the companies that are not healthy by their main problem.
type troubledCompanies struct {
	held            []message.CompanyID // stopped by the fault `raft hold`
	disputed        []message.CompanyID // the owners differ, and no majority agrees
	lost            []message.CompanyID // too few owners serve for a majority
	split           []message.CompanyID // a majority serves, but its owners cannot reach each other
	leaderless      []message.CompanyID // unavailable for another reason, such as an election
	underReplicated []message.CompanyID
	cutOff          []message.CompanyID // some owners cannot reach the leader
	behind          []message.CompanyID // some owners are catching up
	waiting         []message.CompanyID // new owners are unreachable
}

// classifyCompanies groups the companies by their main problem. It omits those that are only loading restored data.
func (ev *evaluator) classifyCompanies() (t troubledCompanies) {
	for _, c := range ev.report.Companies {
		down := len(c.Missing) + len(c.Broken)
		switch {
		case slices.Contains(ev.loading, c.ID):
		case c.Why == Held:
			t.held = append(t.held, c.ID)
		case c.Disputed:
			t.disputed = append(t.disputed, c.ID)
		case c.State == Unavailable && 2*down >= len(c.Owners):
			t.lost = append(t.lost, c.ID)
		case c.State == Unavailable && len(c.CutOff) > 0 && len(c.CutOff)+down == len(c.Owners):
			t.split = append(t.split, c.ID)
		case c.State == Unavailable:
			t.leaderless = append(t.leaderless, c.ID)
		case down > 0 || ev.lacksNodes(c.ID) || ev.lacksSpace(c.ID):
			t.underReplicated = append(t.underReplicated, c.ID)
		case len(c.CutOff) > 0:
			t.cutOff = append(t.cutOff, c.ID)
		case len(c.CatchingUp) > 0:
			t.behind = append(t.behind, c.ID)
		case c.State == Degraded:
			t.waiting = append(t.waiting, c.ID)
		}
	}
	return t
}

// verdict writes the one-line summary, and finds the nodes whose return would restore availability.
func (ev *evaluator) verdict(needs []need) {
	r := &ev.report
	r.State = r.Registers.State
	for _, c := range r.Companies {
		r.State = worse(r.State, c.State)
	}
	troubled := ev.classifyCompanies()

	sets, exact := ev.cachedSearch(needs)
	r.Exact = exact
	if len(sets) > 0 {
		r.Revive = sets
	}
	if len(r.Companies) == 0 {
		r.State, r.Verdict = Unavailable, "unavailable: no information about the cluster"
		return
	}

	parts := ev.unavailableReasons(troubled)
	if r.State == Degraded {
		parts = ev.degradedReasons(troubled)
	}
	starting := ev.unanswering(true) // the nodes that are still starting
	if len(starting) > 0 {
		parts = append(parts, nodesAre(starting)+" still starting")
	}

	// These problems degrade a cluster even if all of its companies and registers are healthy.
	faults := slices.Concat(ev.repairing(), ev.nodeFaults(), ev.expired(), ev.restore(), ev.resizing(), ev.copies())
	if len(faults) > 0 {
		r.State = worse(r.State, Degraded)
		parts = append(parts, faults...)
	}
	if rejoining := ev.rejoining(); len(rejoining) > 0 && r.State == Healthy {
		// Report this only in an otherwise healthy cluster. In any other, the verdict already names the cause.
		r.State = Degraded
		parts = append(parts, nodesAre(rejoining)+" catching up after a start")
	}
	var failing []string
	r.Backup, failing = ev.backups()
	if len(failing) > 0 {
		r.State = worse(r.State, Degraded)
		parts = append(parts, failing...)
	}

	advice := ev.advice(sets, troubled, len(starting) > 0)
	r.Verdict = ev.summary(parts) + advice
	if faults := DescribeFaults(ev.v.Faults, nil); faults != "" {
		r.Verdict += "; " + InjectedPrefix + faults
	}

	if len(parts) > 1 && parts[0] == ev.unreachable() {
		parts = parts[1:]
	}
	r.headline = ev.summary(parts) + advice
}

// summary returns the verdict up to its advice. parts are the reasons why the cluster is not healthy.
func (ev *evaluator) summary(parts []string) string {
	if ev.report.State == Healthy {
		return ev.healthyVerdict()
	}
	return string(ev.report.State) + ": " + strings.Join(parts, ", ")
}

// unreachable returns the part that names the nodes that do not answer, other than those that are still starting.
func (ev *evaluator) unreachable() string { return nodesAre(ev.unanswering(false)) + " unreachable" }

// healthyVerdict returns the verdict of a healthy cluster.
func (ev *evaluator) healthyVerdict() string {
	r := &ev.report
	nodeCount := plural.Count(len(ev.d.Present()), "node")
	companyCount := plural.Count(len(r.Companies)-1, "company") // without the directory
	text := fmt.Sprintf("healthy: %s, %s, all replicas available", nodeCount, companyCount)
	if n := r.Cluster.Answering; n < len(ev.d.Present()) { // the other nodes have been replaced
		text = fmt.Sprintf("healthy: %s, all replicas available; %d of %s reachable", companyCount, n, nodeCount)
	}

	if ev.full != "" {
		text += "; " + ev.full
	}
	if len(r.Warnings) > 0 {
		text += fmt.Sprintf("; %s", plural.Count(len(r.Warnings), "warning"))
	}
	return text
}

// advice returns the clauses of the verdict that say what the user can do. sets are the alternative sets of nodes to bring back.
func (ev *evaluator) advice(sets [][]message.NodeID, t troubledCompanies, someStarting bool) (text string) {
	r := &ev.report
	if len(sets) > 0 {
		text += "; " + ev.returnAdvice(sets)
		if !r.Exact && len(sets) == 1 {
			text += " (fewer nodes may be enough)"
		}

		// Without a launcher, a node that has lost its data looks like one that is down.
		stateUnknown := func(n message.NodeID) bool { return ev.states[n] == unknown }
		if !someStarting && slices.ContainsFunc(sets[0], stateUnknown) {
			text += ev.dataLossAdvice(t.lost)
		}
	} else if r.State == Unavailable && (len(t.lost) > 0 || r.Registers.Unavailable > 0) {
		text += "; restarting nodes will not help; see the reason given for each company"
	}

	if len(t.disputed) > 0 {
		text += "; " + ev.disputeAdvice(r.Companies[t.disputed[0]])
	}
	if dead := ev.died(); len(dead) > 0 && r.State == Degraded {
		text += "; " + ev.returnAdvice([][]message.NodeID{dead})
	}
	return text
}

// dataLossAdvice returns a clause that says what to do if the unreachable nodes cannot return, or "".
func (ev *evaluator) dataLossAdvice(lost []message.CompanyID) string {
	switch {
	case ev.report.Cluster.Answering == 0:
		return "; no node answers, so first check this machine's connection to the cluster"
	case slices.Contains(lost, 0): // company 0 is the directory
		return "; if those nodes have lost their data, rescue the rest with `dmalloc snap salvage`"
	case len(lost) > 0:
		return "; if those nodes have lost their data, run `recover " + lost[0].String() + "`"
	case ev.d.Settings.Acks != "all":
		return "; if those nodes have lost their data, run `recover registers`"
	}
	return ""
}

// unavailableReasons explains which companies and registers cannot be used.
func (ev *evaluator) unavailableReasons(t troubledCompanies) (parts []string) {
	r := &ev.report
	for _, id := range t.held {
		parts = append(parts, "company "+id.String()+" is held")
	}
	if len(t.disputed) > 0 {
		parts = append(parts, companies(t.disputed)+" owners that differ and no majority that agrees")
	}
	if len(t.lost) > 0 {
		parts = append(parts, companies(t.lost)+" no majority")
	}
	if len(ev.loading) > 0 {
		parts = append(parts, companies(ev.loading)+" yet to load the restored data")
	}
	if len(t.split) > 0 {
		parts = append(parts, companies(t.split)+" no majority of owners that can reach each other")
	}
	if len(t.leaderless) > 0 {
		parts = append(parts, companies(t.leaderless)+" a majority but no leader yet ("+ev.noLeaderReason(t.leaderless...)+")")
	}

	// Registers that probably do not exist are named only if nothing else explains the state.
	if r.Registers.Unavailable > 0 && (!r.Registers.NoneSeen || len(parts) == 0) {
		parts = append(parts, ev.describeUnavailableRegisters())
	}

	// With acks all, a missing owner blocks the writes to every company but the directory.
	unblocked := func(id message.CompanyID) bool {
		return id == 0 || len(r.Companies[id].Missing)+len(r.Companies[id].Broken) == 0
	}
	blocked := slices.DeleteFunc(slices.Clone(t.underReplicated), unblocked)
	if len(blocked) > 0 && ev.d.Settings.Acks == "all" {
		parts = append(parts, "writes to companies "+list(blocked)+" are blocked until all of their owners are reachable")
	}
	return parts
}

// describeUnavailableRegisters says how many register shards cannot be used, and why.
func (ev *evaluator) describeUnavailableRegisters() string {
	r := &ev.report.Registers
	lack := "have no quorum"
	if ev.d.Settings.Acks == "all" && !ev.d.Settings.Signed {
		lack = "are missing a replica (acks all requires every one)"
	}

	subject := fmt.Sprintf("%d of %s", r.Unavailable, plural.Count(r.Shards, "register shard"))
	if r.NoneSeen {
		subject = "registers (if any exist)"
		if r.Unavailable < r.Shards {
			subject = "some " + subject
		}
	}
	return subject + " " + lack
}

// unanswering returns the nodes that do not answer: those that are still starting if starting is set, and otherwise the rest.
func (ev *evaluator) unanswering(starting bool) (all []message.NodeID) {
	for _, n := range ev.report.Nodes {
		if !n.Answers && (n.State == "starting") == starting {
			all = append(all, n.ID)
		}
	}
	return all
}

// died returns the dead nodes that were not killed by an injected fault.
func (ev *evaluator) died() (all []message.NodeID) {
	for _, n := range ev.report.Nodes {
		if n.State == "dead" && !injected(ev.v.Faults, "kill", n.ID) {
			all = append(all, n.ID)
		}
	}
	return all
}

// noLeaderReason explains why companies with a majority have no leader. An owner that knows no leader may be campaigning, or may
// just have started, and its status does not say which.
func (ev *evaluator) noLeaderReason(ids ...message.CompanyID) string {
	for _, c := range ev.report.Companies {
		if c.ID == ids[0] && (c.Why == AwaitsDirectory || c.Why == awaitsLeases) {
			return c.Why
		}
	}
	for _, n := range ev.d.Company(ids[0]).OwnerNodes() { // an owner cannot be elected while it loads its data
		if s, ok := ev.answers(n); ok && s.Work != "" {
			return fmt.Sprintf("node %s is %s", n, s.Work)
		}
	}

	reason := "waiting for an election timeout"
	noticed := func(id message.CompanyID) bool { return !slices.Contains(ev.unnoticed, id) }
	if slices.ContainsFunc(ids, noticed) {
		reason = "an election is due or in progress"
	}
	if ev.mayBePartitioned {
		reason += ", or the network is partitioned"
	}
	return reason
}

// degradedReasons explains why an available cluster is not healthy.
func (ev *evaluator) degradedReasons(t troubledCompanies) (parts []string) {
	quiet := ev.unanswering(false) // without the nodes that are still starting
	if len(quiet) > 0 {
		parts = append(parts, ev.unreachable())
	}

	var subjects []string
	if len(t.underReplicated) > 0 {
		// Reuse the wording of companies, without its verb.
		subject := strings.TrimSuffix(companies(t.underReplicated), " has")
		subjects = append(subjects, strings.TrimSuffix(subject, " have"))
	}
	// Unused registers are named only if nothing else explains the state.
	explained := len(quiet)+len(t.underReplicated)+len(t.cutOff)+len(t.behind)+len(t.waiting) > 0
	if r := ev.report.Registers; r.Degraded > 0 && (!r.Unused() || !explained) {
		subjects = append(subjects, fmt.Sprintf("registers (%d of %s)", r.Degraded, plural.Count(r.Shards, "shard")))
	}
	if len(subjects) > 0 {
		verb := "are"
		if len(t.underReplicated) == 1 && len(subjects) == 1 {
			verb = "is"
		}
		parts = append(parts, strings.Join(subjects, " and ")+" "+verb+" under-replicated")
	}

	if len(ev.report.unplaced) > 0 {
		parts = append(parts, companies(ev.report.unplaced)+" no space for a new replica")
	}
	if len(t.cutOff) > 0 {
		parts = append(parts, companies(t.cutOff)+" owners that are cut off from the leader")
	}
	if len(t.behind) > 0 {
		parts = append(parts, companies(t.behind)+" owners that are catching up")
	}
	if len(t.waiting) > 0 {
		parts = append(parts, companies(t.waiting)+" new owners that are unreachable")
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

// nodesAre returns the start of a sentence, such as "node 1 is" or "nodes 1,3 are".
func nodesAre(ids []message.NodeID) string {
	return nodes(ids) + " " + plural.Choose(len(ids), "is", "are")
}

// nodes returns a text such as "node 1" or "nodes 1,3".
func nodes(ids []message.NodeID) string {
	return plural.Noun(len(ids), "node") + " " + list(ids)
}
