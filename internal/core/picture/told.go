package picture

import (
	"cmp"
	"maps"
	"slices"

	"dmalloc/internal/core/health"
	"dmalloc/message"
)

const (
	showVotesMS  = 5000 // milliseconds that votes are shown after the last one was heard of
	rateWindowMS = 900  // milliseconds over which a company's changes are counted
)

// Told is what nodes and launcher have told, and when. It makes the state of a moment from it. It has no lock, and reads no clock:
// all times are Unix milliseconds of the viewer.
type Told struct {
	// Fresh is for how many milliseconds a node counts as alive after it has said something (PICTURE3).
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

// words are what a node has said last.
type nodeReport struct {
	status  message.NodeStatus
	clock   health.Clock
	at      int64
	work    []message.Work
	changes map[message.CompanyID]changeRate
}

// counted are the changes of a replica.
type changeRate struct {
	total     uint64 // to the moment at
	at        int64
	perSecond uint64 // second
}

// race is an election as its votes tell.
type ballot struct {
	Votes
	preVote bool
	at      int64 // when something was heard of it last
}

// since is a node's state, and when it came into it; 0: not known.
type stateSince struct {
	state string
	at    int64
}

// Hear takes in what a node has said.
func (t *Told) Hear(now int64, p message.Pulse, clock health.Clock) {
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

// Silent forgets what a node has said: it can no longer be reached.
func (t *Told) Silent(n message.NodeID) { delete(t.nodes, n) }

// Launched takes in what the launcher says, and whether there is one that starts and ends nodes. It says whether anything is
// different, but for the time that faults have left.
func (t *Told) Launched(control bool, processes map[message.NodeID]string, faults []health.Fault) (news bool) {
	news = !maps.Equal(processes, t.processes) || !slices.EqualFunc(faults, t.faults, func(a, b health.Fault) bool {
		a.LeftMS, b.LeftMS = 0, 0
		return a == b
	})
	t.control, t.processes, t.faults = control, processes, faults
	return news
}

// vote takes in a vote. All nodes that had a part in it tell of it, in any order.
func (t *Told) vote(now int64, v message.Vote) {
	r := t.ballots[v.Company]
	switch {
	case r == nil || v.Term > r.Term || v.Term == r.Term && r.preVote && !v.Trial:
		r = &ballot{Votes: Votes{Term: v.Term, Asks: v.For, Yes: []message.NodeID{}, No: []message.NodeID{}}, preVote: v.Trial}
		t.ballots[v.Company] = r
	case v.Term == r.Term && v.Trial == r.preVote && v.For != r.Asks && v.For == v.By && now-r.at > 0:
		r.Votes = Votes{Term: v.Term, Asks: v.For, Yes: []message.NodeID{}, No: []message.NodeID{}} // two ask at once: the later one is shown
	}
	if v.For != r.Asks || v.Trial != r.preVote {
		return
	}
	r.at = now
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

// State is the picture of this moment.
func (t *Told) State(now int64, d *message.Directory) State {
	v := View{AtMS: now, Control: t.control, Work: map[message.NodeID]Work{}, Votes: map[message.CompanyID]Votes{}, Changes: map[message.CompanyID]uint64{}}
	v.Directory, v.Processes, v.Faults, v.Memory = d, t.processes, t.faults, &t.memory
	v.Said, v.Clocks = map[message.NodeID]message.NodeStatus{}, map[message.NodeID]health.Clock{}
	for id, w := range t.nodes {
		if now-w.at > t.Fresh {
			continue
		}
		v.Said[id], v.Clocks[id] = w.status, w.clock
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
	v.Report = health.Judge(v.View)
	for _, c := range v.Report.Companies {
		if c.Leader != nil {
			v.Changes[c.ID] = t.nodes[*c.Leader].changes[c.ID].perSecond
			delete(t.ballots, c.ID)
		} else if r := t.ballots[c.ID]; r != nil && now-r.at <= showVotesMS {
			votes := r.Votes
			votes.Needs = len(c.Owners)/2 + 1
			v.Votes[c.ID] = votes
		}
	}
	s := Make(v)
	t.setSince(now, &s, v)
	return s
}

// date says since when nodes are as they are, and companies without a leader. Of what was so before the first state, the nodes
// tell: their processes began at some time, and others have missed them, or a leader, for a while.
func (t *Told) setSince(now int64, s *State, v View) {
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

// began is when a node came into its state, as others know; 0 if nobody does.
func (v View) stateStart(n Node) int64 {
	if said, ok := v.Said[n.ID]; ok && n.State == "alive" {
		return v.AtMS - said.UptimeMS
	}
	var longest int64
	for id, said := range v.Said {
		for _, b := range said.Detector {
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

// vacant is since when the owners of a company that serve have known of no leader.
func (v View) leaderlessSince(c message.CompanyID) int64 {
	shortest := int64(-1)
	for _, said := range v.Said {
		for _, r := range said.Replicas {
			if r.Company == c && r.Leader == nil && (shortest < 0 || r.SinceMS < shortest) {
				shortest = r.SinceMS
			}
		}
	}
	return v.AtMS - max(0, shortest)
}

// rough keeps the seven leading bits of a number of bytes: what changes by less than 1 % is not worth a message to each viewer.
func roundBytes(bytes uint64) uint64 {
	step := uint64(1)
	for bytes/step >= 128 {
		step *= 2
	}
	return bytes / step * step
}

// ops is what the cluster did for users each second, and what 99 of 100 stayed below. An operation on a register begins at a
// majority of its replicas at once, and each of them has counted it.
func (v View) ops() (ops, p99 uint64) {
	var registers uint64
	for _, w := range v.Work {
		ops += w.Ops - min(w.Ops, w.Registers)
		registers += w.Registers
		p99 = max(p99, w.P99US)
	}
	quorum := uint64(cmp.Or(v.Directory.Registers.Replicas, 3)/2 + 1)
	if v.Directory.Settings.Signed { // all are asked
		quorum = uint64(v.Directory.Registers.Replicas)
	}
	return ops + (registers+quorum-1)/quorum, p99
}
