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
type Collector struct {
	// Fresh is how many milliseconds a node counts as alive after a report (PICTURE3).
	Fresh     int64
	nodes     map[message.NodeID]*nodeReport
	processes map[message.NodeID]string
	control   bool
	faults    []health.Fault
	ballots   map[message.CompanyID]*ballot
	states    map[message.NodeID]stateSince
	lost      map[message.CompanyID]int64
	known     bool // a state was made before
	memory    health.Memory
}

// nodeReport is a node's latest report.
type nodeReport struct {
	status  message.NodeStatus
	clock   health.Clock
	at      int64
	work    []message.Work
	changes map[message.CompanyID]changeRate
}

// changeRate tracks the number of changes of a replica.
type changeRate struct {
	total     uint64 // as of the time at
	at        int64
	perSecond uint64
}

// ballot is an election in progress, reconstructed from its votes.
type ballot struct {
	Votes
	preVote bool
	asked   bool  // a request or a grant has shown the candidacy; a refusal does not, because it has the voter's term
	at      int64 // when the last vote arrived
}

// stateSince is a node's state and when it entered it, or 0 if that is unknown.
type stateSince struct {
	state string
	at    int64
}

// Hear records a node's report.
func (t *Collector) Hear(now int64, p message.Pulse, clock health.Clock) {
	if t.nodes == nil {
		t.nodes, t.ballots = map[message.NodeID]*nodeReport{}, map[message.CompanyID]*ballot{}
	}
	w := &nodeReport{p.NodeStatus, clock, now, p.Work, map[message.CompanyID]changeRate{}}
	before := t.nodes[p.ID]
	for _, r := range p.Replicas {
		c := changeRate{total: r.Changes, at: now}
		if before != nil {
			if old, ok := before.changes[r.Company]; ok && old.total <= r.Changes {
				c = old
				if took := now - old.at; took >= rateWindowMS {
					c = changeRate{r.Changes, now, uint64(1000*int64(r.Changes-old.total)+took-1) / uint64(took)}
				}
			}
		}
		w.changes[r.Company] = c
	}
	t.nodes[p.ID] = w
	for _, v := range p.Votes {
		t.vote(now, v)
	}
}

// Silent discards the report of a node that has become unreachable.
func (t *Collector) Silent(n message.NodeID) { delete(t.nodes, n) }

// Launched records the launcher's report. control says whether a launcher manages the nodes. It reports whether the processes or
// faults have changed, ignoring the faults' remaining time.
func (t *Collector) Launched(control bool, processes map[message.NodeID]string, faults []health.Fault) (news bool) {
	news = !maps.Equal(processes, t.processes) || !slices.EqualFunc(faults, t.faults, func(a, b health.Fault) bool {
		a.LeftMS, b.LeftMS = 0, 0
		return a == b
	})
	t.control, t.processes, t.faults = control, processes, faults
	return news
}

// vote records a vote. Every node that took part reports it, in any order.
func (t *Collector) vote(now int64, v message.Vote) {
	r := t.ballots[v.Company]
	switch {
	case r == nil || v.Term > r.Term || v.Term == r.Term && r.preVote && !v.Trial:
		r = &ballot{Votes: Votes{Term: v.Term, Asks: v.For, Yes: []message.NodeID{}, No: []message.NodeID{}}, preVote: v.Trial}
		t.ballots[v.Company] = r
	case v.Term == r.Term && v.Trial == r.preVote && v.For != r.Asks && v.For == v.By && now-r.at > 0:
		r.Votes = Votes{Term: v.Term, Asks: v.For, Yes: []message.NodeID{}, No: []message.NodeID{}} // of two concurrent candidates, show the later one
	}
	if v.For != r.Asks || v.Trial != r.preVote || v.Yes && v.Term != r.Term {
		return
	}
	r.at, r.asked = now, r.asked || v.Yes
	if v.By == v.For {
		return
	}
	without := func(all []message.NodeID) []message.NodeID {
		return slices.DeleteFunc(slices.Clone(all), func(n message.NodeID) bool { return n == v.By })
	}
	r.Yes, r.No = without(r.Yes), without(r.No)
	if v.Yes {
		r.Yes = append(r.Yes, v.By)
	} else {
		r.No = append(r.No, v.By)
	}
	slices.Sort(r.Yes)
	slices.Sort(r.No)
}

// underWay reports whether the candidate, which has the given status, may still be asking. Raft makes it a follower when it learns
// of a higher term, and a pre-candidate's own term is below the one that it asks for.
func (b *ballot) underWay(c health.Company, candidate message.NodeStatus) bool {
	votes := slices.Contains(c.Owners, b.Asks) && !slices.Contains(c.Missing, b.Asks) // a replaced owner may still campaign
	return b.asked && votes && !slices.ContainsFunc(candidate.Replicas, func(r message.ReplicaStatus) bool {
		return r.Company == c.ID && (r.Term > b.Term || r.Term == b.Term && (b.preVote || r.Leader != nil))
	})
}

// State builds the state at the time now.
func (t *Collector) State(now int64, d *message.Directory) State {
	v := View{AtMS: now, Control: t.control, Work: map[message.NodeID]Work{}, Votes: map[message.CompanyID]Votes{}, Changes: map[message.CompanyID]uint64{}}
	v.Directory, v.Processes, v.Faults, v.Memory = d, t.processes, t.faults, &t.memory
	v.Statuses, v.Clocks = map[message.NodeID]message.NodeStatus{}, map[message.NodeID]health.Clock{}
	for id, w := range t.nodes {
		if now-w.at > t.Fresh {
			continue
		}
		v.Statuses[id], v.Clocks[id] = w.status, w.clock
		for _, k := range w.work {
			x := v.Work[id]
			switch k.Kind {
			case "all":
				x.Ops, x.P99US = k.Ops, k.P99US
			case "register":
				x.Registers = k.Ops
			}
			v.Work[id] = x
		}
	}
	v.Report = health.Evaluate(v.View)
	for _, c := range v.Report.Companies {
		if c.Leader != nil {
			v.Changes[c.ID] = t.nodes[*c.Leader].changes[c.ID].perSecond
			delete(t.ballots, c.ID)
		} else if r := t.ballots[c.ID]; r != nil && now-r.at <= showVotesMS && r.underWay(c, v.Statuses[r.Asks]) {
			votes := r.Votes
			votes.Needs, votes.PreVote = len(c.Owners)/2+1, r.preVote
			v.Votes[c.ID] = votes
		}
	}
	s := Make(v)
	t.setSince(now, &s, v)
	return s
}

// setSince sets when each node entered its state, and when each company lost its leader. For conditions that predate the first
// state, it uses the nodes' uptimes and how long they have been missing a peer or a leader.
func (t *Collector) setSince(now int64, s *State, v View) {
	states, lost := map[message.NodeID]stateSince{}, map[message.CompanyID]int64{}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		x, ok := t.states[n.ID]
		if !ok || x.state != n.State {
			x = stateSince{n.State, now}
			if !ok {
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
		at, ok := t.lost[c.ID]
		if !ok {
			if at = now; !t.known {
				at = v.leaderlessSince(c.ID)
			}
		}
		lost[c.ID] = at
		c.LostMS = at
	}
	t.states, t.lost, t.known = states, lost, true
}

// stateStart returns when a node entered its state according to the nodes' reports, or 0 if they do not say.
func (v View) stateStart(n Node) int64 {
	if status, ok := v.Statuses[n.ID]; ok && n.State == "alive" {
		return v.AtMS - status.UptimeMS
	}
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
	shortest := int64(-1)
	for _, status := range v.Statuses {
		for _, r := range status.Replicas {
			if r.Company == c && r.Leader == nil && (shortest < 0 || r.SinceMS < shortest) {
				shortest = r.SinceMS
			}
		}
	}
	return v.AtMS - max(0, shortest)
}

// roundBytes keeps the seven leading bits of a size. A change of about 1% is not worth an update to every viewer.
func roundBytes(bytes uint64) uint64 {
	step := uint64(1)
	for bytes/step >= 128 {
		step *= 2
	}
	return bytes / step * step
}

// ops returns the user operations per second and their 99th percentile latency. A register operation goes to a majority of the
// replicas, each of which counts it, so that count is divided by the quorum size.
func (v View) ops() (ops, p99 uint64) {
	var registers uint64
	for _, w := range v.Work {
		ops += w.Ops - min(w.Ops, w.Registers)
		registers += w.Registers
		p99 = max(p99, w.P99US)
	}
	quorum := uint64(cmp.Or(ring.RegisterFactor(v.Directory), 3)/2 + 1)
	if v.Directory.Settings.Signed { // requests go to all replicas
		quorum = uint64(v.Directory.Registers.Replicas)
	}
	return ops + (registers+quorum-1)/quorum, p99
}
