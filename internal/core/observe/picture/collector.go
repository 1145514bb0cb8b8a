package picture

import (
	"cmp"
	"maps"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

const (
	showVotesMS  = 5000 // how long votes are shown after the last one arrived
	rateWindowMS = 900  // minimum period over which a company's change rate is measured
)

// Collector accumulates the latest reports of the nodes and the launcher, and builds a State from them. It is not safe for concurrent
// use. It reads no clock: the caller passes all times, in Unix milliseconds.
//
// The caller passes on reports as they arrive, with Hear, Silent and Launched, and calls State whenever it wants a picture. A
// single report cannot show three things, which the Collector therefore derives from successive ones: each company's rate of
// changes (Hear), the tally of an election (vote), and since when a condition has lasted (setSince).
type Collector struct {
	// Fresh is how many milliseconds a node counts as alive after a report (PICTURE3).
	Fresh int64

	// What the nodes have reported. Hear sets these.
	nodes map[message.NodeID]*nodeReport

	// What the launcher has reported. Launched sets these.
	processes map[message.NodeID]string // the state of each node's process
	control   bool                      // a launcher manages the nodes
	faults    []health.Fault            // the injected faults

	// ballots has the latest election of each company. vote builds it, and State deletes it once the company has a leader.
	ballots map[message.CompanyID]*ballot

	// What one call of State leaves for the next.
	states map[message.NodeID]stateSince // each node's state, and when it began
	lost   map[message.CompanyID]int64   // for each leaderless company, when it lost its leader
	known  bool                          // State has been called before
	memory health.Memory                 // the cache of health.Evaluate
}

// nodeReport is a node's latest report.
type nodeReport struct {
	status  message.NodeStatus
	clock   health.Clock
	at      int64          // when the report arrived
	work    []message.Work // the node's load, by kind of request
	changes map[message.CompanyID]changeRate
}

// changeRate measures how fast a replica applies changes.
type changeRate struct {
	total     uint64 // the replica's running total of changes when the current period began
	at        int64  // when that period began
	perSecond uint64 // the rate in the period before it
}

// ballot is one candidate's campaign in an election, reconstructed from the votes that the nodes report.
//
// A campaign has two rounds with the same term. In the pre-vote, the candidate only asks whether it could win that term, without
// raising its own. The real vote follows. A ballot covers one round, and a later round replaces it. A granted vote has the term
// of the campaign, but a refusal has the voter's own term, so a refusal alone does not prove that anybody campaigns in that term.
type ballot struct {
	Votes         // the tally; its field Asks is the candidate
	preVote bool  // the round is a pre-vote
	asked   bool  // a granted vote, possibly the candidate's own, has proved that the campaign exists
	at      int64 // when the last vote arrived
}

// stateSince is a node's state and when it entered it, or 0 if that is unknown.
type stateSince struct {
	state string
	at    int64
}

// Hear records a node's report.
func (col *Collector) Hear(now int64, p message.Pulse, clock health.Clock) {
	if col.nodes == nil {
		col.nodes = map[message.NodeID]*nodeReport{}
		col.ballots = map[message.CompanyID]*ballot{}
	}

	w := &nodeReport{
		status:  p.NodeStatus,
		clock:   clock,
		at:      now,
		work:    p.Work,
		changes: map[message.CompanyID]changeRate{},
	}

	// Measure each replica's rate of changes from r.Changes, which is a running total. There are three cases:
	//
	//   - There is no earlier total, or it was higher. A new period begins, with the rate 0.
	//   - The current period is shorter than rateWindowMS. It continues, and the last rate stands.
	//   - Otherwise the period ends. It gives the new rate, and the next one begins.
	before := col.nodes[p.ID]
	for _, r := range p.Replicas {
		c := changeRate{total: r.Changes, at: now}
		if before != nil {
			if old, ok := before.changes[r.Company]; ok && old.total <= r.Changes {
				c = old
				if took := now - old.at; took >= rateWindowMS {
					changes := int64(r.Changes - old.total)
					perSecond := uint64(1000*changes+took-1) / uint64(took) // rounded up
					c = changeRate{total: r.Changes, at: now, perSecond: perSecond}
				}
			}
		}
		w.changes[r.Company] = c
	}
	col.nodes[p.ID] = w

	for _, v := range p.Votes {
		col.vote(now, v)
	}
}

// Silent discards the report of a node that has become unreachable.
func (col *Collector) Silent(n message.NodeID) { delete(col.nodes, n) }

// Launched records the launcher's report. control says whether a launcher manages the nodes. It reports whether the processes or
// faults have changed, ignoring the faults' remaining time.
func (col *Collector) Launched(control bool, processes map[message.NodeID]string, faults []health.Fault) (news bool) {
	news = !maps.Equal(processes, col.processes) || !slices.EqualFunc(faults, col.faults, func(a, b health.Fault) bool {
		a.LeftMS, b.LeftMS = 0, 0
		return a == b
	})
	col.control = control
	col.processes = processes
	col.faults = faults
	return news
}

// vote adds a vote to the ballot of its company. Both the voter and the candidate report a vote, and reports arrive in any
// order. v.For is the candidate, v.By is the voter, and v.Trial marks a pre-vote.
func (col *Collector) vote(now int64, v message.Vote) {
	// First decide whether v starts a new tally.
	r := col.ballots[v.Company]
	switch {
	case r == nil || r.supersededBy(v):
		r = &ballot{Votes: noVotesYet(v), preVote: v.Trial}
		col.ballots[v.Company] = r
	case r.hasRival(v) && now-r.at > 0: // of two candidates in one round, show the later one; in a tie, keep the present one
		r.Votes = noVotesYet(v)
	}

	// Count v only if it belongs to the ballot's campaign. A refusal has the voter's term, so its term may differ.
	sameCampaign := v.For == r.Asks && v.Trial == r.preVote // Asks is the ballot's candidate
	grantInOtherTerm := v.Yes && v.Term != r.Term
	if !sameCampaign || grantInOtherTerm {
		return
	}
	r.at = now
	r.asked = r.asked || v.Yes
	if v.By == v.For { // the tally omits the candidate's own vote
		return
	}

	// The voter's latest answer replaces an earlier one.
	without := func(all []message.NodeID) []message.NodeID {
		return slices.DeleteFunc(slices.Clone(all), func(n message.NodeID) bool { return n == v.By })
	}
	r.Yes = without(r.Yes)
	r.No = without(r.No)
	if v.Yes {
		r.Yes = append(r.Yes, v.By)
	} else {
		r.No = append(r.No, v.By)
	}
	slices.Sort(r.Yes)
	slices.Sort(r.No)
}

// noVotesYet returns an empty tally for the campaign that v belongs to.
func noVotesYet(v message.Vote) Votes {
	return Votes{Term: v.Term, Asks: v.For, Yes: []message.NodeID{}, No: []message.NodeID{}}
}

// supersededBy reports whether v belongs to a later round than b: a higher term, or the real vote after a pre-vote.
func (b *ballot) supersededBy(v message.Vote) bool {
	endsPreVote := v.Term == b.Term && b.preVote && !v.Trial
	return v.Term > b.Term || endsPreVote
}

// hasRival reports whether v is the vote of another candidate for itself, in the same round as b.
func (b *ballot) hasRival(v message.Vote) bool {
	sameRound := v.Term == b.Term && v.Trial == b.preVote
	return sameRound && v.For != b.Asks && v.For == v.By
}

// underWay reports whether the ballot's candidate (b.Asks) may still be asking for votes. candidate is that node's latest status.
// It has stopped asking in three cases:
//
//   - It has reached a higher term than the ballot's.
//   - It is in the ballot's term, and knows a leader.
//   - It is in the ballot's term, and the ballot is a pre-vote. During a pre-vote, its own term is still lower.
func (b *ballot) underWay(c health.Company, candidate message.NodeStatus) bool {
	isVoter := slices.Contains(c.Owners, b.Asks) && !slices.Contains(c.Missing, b.Asks) // a replaced owner may still campaign
	hasMovedOn := func(r message.ReplicaStatus) bool {
		endedInTerm := r.Term == b.Term && (b.preVote || r.Leader != nil)
		return r.Company == c.ID && (r.Term > b.Term || endedInTerm)
	}
	return b.asked && isVoter && !slices.ContainsFunc(candidate.Replicas, hasMovedOn)
}

// State builds the state at the time now. It gathers the reports into a View, from which Make builds the State.
func (col *Collector) State(now int64, d *message.Directory) State {
	v := View{
		AtMS:    now,
		Control: col.control,
		Work:    map[message.NodeID]Work{},
		Votes:   map[message.CompanyID]Votes{},
		Changes: map[message.CompanyID]uint64{},
	}
	v.Directory = d
	v.Processes = col.processes
	v.Faults = col.faults
	v.Memory = &col.memory
	v.Statuses = map[message.NodeID]message.NodeStatus{}
	v.Clocks = map[message.NodeID]health.Clock{}

	// Use only the reports that are recent enough. The work of the kind "all" includes that of the kind "register".
	for id, w := range col.nodes {
		if now-w.at > col.Fresh {
			continue
		}
		v.Statuses[id], v.Clocks[id] = w.status, w.clock
		for _, k := range w.work {
			x := v.Work[id]
			switch k.Kind {
			case "all":
				x.Ops = k.Ops
				x.P99US = k.P99US
			case "register":
				x.Registers = k.Ops
			}
			v.Work[id] = x
		}
	}

	// A company with a leader shows its rate of changes, and one without shows its election, if one is under way.
	v.Report = health.Evaluate(v.View)
	for _, c := range v.Report.Companies {
		if c.Leader != nil {
			// Evaluate names a leader only from that node's own report, so col.nodes has it.
			v.Changes[c.ID] = col.nodes[*c.Leader].changes[c.ID].perSecond
			delete(col.ballots, c.ID)
		} else if r := col.ballots[c.ID]; r != nil && now-r.at <= showVotesMS && r.underWay(c, v.Statuses[r.Asks]) {
			votes := r.Votes
			votes.Needs = len(c.Owners)/2 + 1
			votes.PreVote = r.preVote
			v.Votes[c.ID] = votes
		}
	}

	s := Make(v)
	col.setSince(now, &s, v)
	return s
}

// setSince sets when each node entered its state, and when each company lost its leader. The Collector has not seen the start of
// a condition that predates its first State. It derives such a time from the nodes' uptimes, and from how long they have been
// missing a peer or a leader.
func (col *Collector) setSince(now int64, s *State, v View) {
	states := map[message.NodeID]stateSince{}
	lost := map[message.CompanyID]int64{}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		x, ok := col.states[n.ID]
		if !ok || x.state != n.State {
			x = stateSince{n.State, now}
			if !ok { // the node is new to the Collector, and may have been in this state for a while
				x.at = v.stateStart(*n)
			}
		}
		states[n.ID] = x
		n.SinceMS = x.at
	}

	for i := range s.Companies {
		c := &s.Companies[i]
		if c.Leader != nil {
			continue
		}
		at, ok := col.lost[c.ID]
		if !ok {
			at = now
			if !col.known { // in the first State, the leader may have been lost long ago
				at = v.leaderlessSince(c.ID)
			}
		}
		lost[c.ID] = at
		c.LostMS = at
	}
	col.states = states
	col.lost = lost
	col.known = true
}

// stateStart returns when a node entered its state according to the nodes' reports, or 0 if they do not say.
func (v View) stateStart(n Node) int64 {
	if status, ok := v.Statuses[n.ID]; ok && n.State == "alive" {
		return v.AtMS - status.UptimeMS
	}

	// Otherwise, take the longest time for which another node's failure detector has considered it dead.
	var longest int64
	for id, status := range v.Statuses {
		for _, b := range status.Detector {
			if b.Node == n.ID && b.State == "dead" && id != n.ID {
				longest = max(longest, b.ForMS)
			}
		}
	}
	if longest == 0 {
		return 0
	}
	return v.AtMS - longest
}

// leaderlessSince returns the time since which a company's serving owners have known no leader.
func (v View) leaderlessSince(c message.CompanyID) int64 {
	shortest := int64(-1) // the least time for which an owner has known no leader; r.SinceMS is such a duration
	for _, status := range v.Statuses {
		for _, r := range status.Replicas {
			if r.Company == c && r.Leader == nil && (shortest < 0 || r.SinceMS < shortest) {
				shortest = r.SinceMS
			}
		}
	}
	return v.AtMS - max(0, shortest)
}

// roundBytes keeps the seven leading bits of a size. Make uses it for a node's memory and free disk space, because a change of
// about 1% is not worth an update to every viewer.
func roundBytes(bytes uint64) uint64 {
	step := uint64(1)
	for bytes/step >= 128 {
		step *= 2
	}
	return bytes / step * step
}

// ops returns the cluster's user operations per second, and the highest 99th percentile latency of any node, for Make. A register
// operation goes to a majority of the replicas, each of which counts it, so that count is divided by the quorum size.
func (v View) ops() (ops, p99 uint64) {
	var registers uint64
	for _, w := range v.Work {
		ops += w.Ops - min(w.Ops, w.Registers)
		registers += w.Registers
		p99 = max(p99, w.P99US)
	}

	quorum := uint64(cmp.Or(ring.RegisterFactor(v.Directory), 3)/2 + 1) // 3 replicas if the number is unknown
	if v.Directory.Settings.Signed {                                    // requests go to all replicas
		quorum = uint64(v.Directory.Registers.Replicas)
	}
	return ops + (registers+quorum-1)/quorum, p99
}
