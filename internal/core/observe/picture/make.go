package picture

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// View is the input of Make.
type View struct {
	health.View
	AtMS    int64
	Report  health.Report // the result of health.Evaluate for the View
	Control bool          // there is a launcher
	Work    map[message.NodeID]Work
	Changes map[message.CompanyID]uint64 // per second
	Votes   map[message.CompanyID]Votes  // for elections in progress
	Events  []Event
}

// Work is a node's load from user requests.
type Work struct {
	Ops       uint64 // per second
	P99US     uint64 // the 99th percentile latency, in microseconds
	Registers uint64 // the part of Ops that is for registers
}

// Make builds the state for a view.
func Make(v View) State {
	r := v.Report
	s := State{
		AtMS:      v.AtMS,
		Cluster:   r.Cluster.ID,
		Verdict:   r.Verdict,
		State:     r.State,
		Revive:    nonNil(r.Revive),
		Warnings:  nonNil(r.Warnings),
		Control:   v.Control,
		Nodes:     []Node{},
		Companies: []Company{},
		Links:     []Link{},
		Faults:    nonNil(r.Faults),
		Events:    nonNil(v.Events),
	}
	if v.Directory == nil {
		return s
	}

	for _, n := range r.Nodes {
		s.Nodes = append(s.Nodes, v.node(n))
		s.TLS = s.TLS || v.Statuses[n.ID].Certificates != nil
	}
	for _, c := range r.Companies {
		s.Companies = append(s.Companies, v.company(c))
	}
	s.Partial = r.Partial
	s.Repairs = r.Repairs
	s.Learn = v.Directory.Settings.Learn
	s.Ops, s.P99US = v.ops()
	s.Mesh, s.Links = v.links()
	return s
}

// node builds the state of a node from its evaluation n, the directory and its load. Sizes are rounded, so that small
// fluctuations cause no updates.
func (v View) node(n health.Node) Node {
	d := v.Directory.Node(n.ID)
	x := Node{
		ID:          n.ID,
		State:       n.State,
		Detector:    n.Detector,
		CatchingUp:  n.CatchingUp,
		Leads:       []message.CompanyID{},
		Owns:        []message.CompanyID{},
		Memory:      roundBytes(n.Memory),
		MemoryLimit: n.MemoryLimit,
		DiskFree:    roundBytes(n.DiskFree),
		Ops:         v.Work[n.ID].Ops,
		P99US:       v.Work[n.ID].P99US,
		KillCosts:   n.KillCosts,
	}
	if m := v.Report.Cluster.Master; m != nil {
		x.Master = *m == n.ID
	}
	if d != nil {
		x.Host = d.Host
		x.Zone = d.Zone
		x.Address = d.Address
		x.HTTP = d.HTTP
		x.Leaving = d.Leaving
	}

	for _, c := range v.Report.Companies {
		if c.Leader != nil && *c.Leader == n.ID {
			x.Leads = append(x.Leads, c.ID)
		}
		if slices.Contains(c.Owners, n.ID) {
			x.Owns = append(x.Owns, c.ID)
		}
	}
	return x
}

// company builds the state of a company from its evaluation c, the directory and the reports of its owners. An owner that is
// Joining is a learner. c.Owners lists only the voters.
func (v View) company(c health.Company) Company {
	x := Company{ID: c.ID, State: c.State, Why: c.Why, Owners: []Owner{}, Leader: c.Leader, Ops: v.Changes[c.ID]}
	d := v.Directory.Company(c.ID)
	if d == nil {
		return x
	}

	x.Base = d.Base
	x.Capacity = d.Capacity
	x.Unknown = true // until an owner reports
	votes, electing := v.Votes[c.ID]
	if electing {
		x.Votes = &votes
	}

	for _, o := range d.Owners {
		// A node that has lost its disk is listed twice: as a voter with its old replica, and as a learner with its new one.
		// Show only the voter.
		if o.Joining && slices.Contains(c.Owners, o.Node) {
			continue
		}
		x.Owners = append(x.Owners, Owner{o.Node, mark(c, o, x.Votes)})
		if o.Joining {
			x.Learners = append(x.Learners, o.Node)
		}

		// Take the company's numbers from the voter that has applied the most entries.
		if s, ok := v.Statuses[o.Node]; ok && !o.Joining {
			for _, r := range s.Replicas {
				if r.Company == c.ID && r.Replica == o.Replica && r.Applied >= x.Applied {
					x.Applied = r.Applied
					x.Used = r.Used
					x.Allocations = r.Count
					x.Term = max(x.Term, r.Term)
					x.Unknown = false
				}
			}
		}
	}
	slices.SortFunc(x.Owners, func(a, b Owner) int { return cmp.Compare(a.Node, b.Node) })
	return x
}

// mark returns the role or condition to display for an owner. votes is the election in progress, or nil. An owner may match
// several cases, so their order is the precedence of the marks.
func mark(c health.Company, o message.Owner, votes *Votes) Mark {
	switch {
	case slices.Contains(c.Repairing, o.Node) && c.Disputed:
		return Disputed
	case slices.Contains(c.Repairing, o.Node):
		return Damaged
	case slices.Contains(c.Missing, o.Node) || slices.Contains(c.Broken, o.Node): // it does not answer, or answers and does not serve
		return Away
	case votes != nil && votes.Asks == o.Node: // it is the candidate
		return Asks
	case votes != nil && slices.Contains(votes.Yes, o.Node):
		return Grants
	case c.Leader != nil && *c.Leader == o.Node:
		return Leads
	// An owner is shown as cut off only if a majority of the owners answers. Otherwise there is no majority that it could reach.
	case slices.Contains(c.CutOff, o.Node) && 2*len(c.Missing) < len(c.Owners):
		return Cut
	case o.Joining && !slices.Contains(c.CatchingUp, o.Node): // a learner that does not answer
		return Away
	case o.Joining:
		return Joins
	case o.Leaving:
		return Leaves
	case slices.Contains(c.CatchingUp, o.Node):
		return Behind
	}
	return Owns
}

// links returns the direct links of a topology or, for a full mesh, only the impaired ones.
func (v View) links() (mesh bool, links []Link) {
	direct := v.Directory.Links() // empty for a full mesh
	all := map[[2]message.NodeID]*Link{}
	at := func(a, b message.NodeID) *Link { // returns the link between two nodes, and adds it if necessary
		pair := [2]message.NodeID{min(a, b), max(a, b)}
		if all[pair] == nil {
			all[pair] = &Link{A: pair[0], B: pair[1]}
		}
		return all[pair]
	}

	for _, e := range direct {
		at(e.A, e.B).SlowUS = e.LatencyUS
	}

	// The injected faults are reported as text. Parse them, and add their effect on each node's outgoing links.
	late := map[*Link]int64{} // injected delay in the slower direction
	var set faults.Set
	for _, f := range v.Faults {
		if x, err := faults.Parse(strings.Fields(f.Fault), message.MaxNodes); err == nil {
			_, _ = set.Add(x) // the launcher never has more faults than a Set can hold
		}
	}
	for i := range v.Directory.Nodes {
		from := message.NodeID(i)
		if len(set.List()) == 0 {
			break
		}
		for to, l := range set.For(from, len(v.Directory.Nodes)).Links {
			if !l.Cut && l.Drop == 0 && l.Delay == 0 {
				continue
			}
			x := at(from, to)
			x.Cut = x.Cut || l.Cut || l.Drop >= 1
			late[x] = max(late[x], l.Delay.Microseconds())
			x.Loss = max(x.Loss, math.Round(l.Drop*1e6)/1e6) // round off the floating-point error of combined faults
		}
	}

	links = []Link{}
	for _, l := range all {
		l.SlowUS += late[l]
		links = append(links, *l)
	}
	slices.SortFunc(links, func(a, b Link) int { return cmp.Or(cmp.Compare(a.A, b.A), cmp.Compare(a.B, b.B)) })
	return len(direct) == 0, links
}

// nonNil makes an empty list encode as [] instead of null.
func nonNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
