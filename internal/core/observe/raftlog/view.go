package raftlog

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// The roles of a replica.
const (
	Leader       = "leader"
	Follower     = "follower"
	Candidate    = "candidate"
	PreCandidate = "pre-candidate" // asks for pre-votes, and has not raised its term
	Learner      = "learner"       // catches up, and does not vote
	Unknown      = "unknown"
)

// The states of a replica that is not in contact with the leader, or did not report. If a launcher knows why a node is
// unreachable, the state is that of its process: "dead" or "paused".
const (
	CutOff      = "cut off"
	Unreachable = "unreachable"
	NotRunning  = "not running" // the node answers, but has not started the replica
)

// MaxEntries limits the entries in the tail of a Query, and separately its indexes.
const MaxEntries = 64

// Query selects the entries that a replica reports.
type Query struct {
	Tail    int      `json:"tail,omitempty"`    // how many of the newest
	Indexes []uint64 `json:"indexes,omitempty"` // others, if it has them
}

// Request returns the message that asks a node for its Replica. It is a variant of LOG.
func Request(company message.CompanyID, q Query) *message.Message {
	m := message.New(message.LOG)
	m.Company, m.Data = company, message.JSON(q)
	message.Set(m, message.LogRequest{Count: 1, Raft: true})
	return m
}

// Entry is one entry of a Raft log. Index and Term include the company's generation, like all numbers in this package.
type Entry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	Text  string `json:"text"`
}

// Replica is the Raft state of one owner. Numbers that are unknown are 0. It comes from one of three sources:
//
//	source                                        State                AgeMS   ReportedBy
//	the owner's current answer                    "" or CutOff         0       nil
//	its earlier answer, from the previous view    why it is missing    > 0     nil
//	what another replica has heard from it        why it is missing    > 0     that replica
//
// If there is no source, Role is Unknown.
type Replica struct {
	Node    message.NodeID  `json:"node"`
	Role    string          `json:"role"`
	Term    uint64          `json:"term"`
	Vote    *message.NodeID `json:"vote"`    // in Term; nil if it has not voted
	Leader  *message.NodeID `json:"leader"`  // nil if it knows none
	Commit  uint64          `json:"commit"`  // the last index that it knows to be committed
	Applied uint64          `json:"applied"` // the last index that it has applied
	First   uint64          `json:"first"`   // the first index of its log; a snapshot has replaced the entries before it
	Last    uint64          `json:"last"`    // the last index of its log
	Entries []Entry         `json:"entries"` // by index; there may be gaps

	SilentMS    int64 `json:"silent_ms"`              // since it last heard from a leader or, as the leader, from a follower
	LeaseMS     int64 `json:"lease_ms,omitempty"`     // what remains of its leader lease
	SteppedDown bool  `json:"stepped_down,omitempty"` // it led in Term, and no longer does
	Held        bool  `json:"held,omitempty"`         // it is under the fault `raft hold`

	Followers []Progress `json:"followers,omitempty"` // of a leader, by node

	State      string          `json:"state,omitempty"`       // "", or one of the states above, such as CutOff
	AgeMS      int64           `json:"age_ms,omitempty"`      // 0 if the replica has just reported, or if nothing is known
	ReportedBy *message.NodeID `json:"reported_by,omitempty"` // the other replica from which this state is known

	// Peers is what the replica knows from the last messages of the others. Assemble removes it.
	Peers []Replica `json:"peers,omitempty"`
}

// Entry returns the reported entry with the given index.
func (r *Replica) Entry(index uint64) (Entry, bool) {
	i, ok := slices.BinarySearchFunc(r.Entries, index, func(e Entry, index uint64) int {
		return cmp.Compare(e.Index, index)
	})
	if !ok {
		return Entry{}, false
	}
	return r.Entries[i], true
}

// Follower returns what a leader knows about the replica on a node.
func (r *Replica) Follower(node message.NodeID) (Progress, bool) {
	i := slices.IndexFunc(r.Followers, func(p Progress) bool { return p.Node == node })
	if i < 0 {
		return Progress{}, false
	}
	return r.Followers[i], true
}

// Answered reports whether the state is the replica's current answer.
func (r *Replica) Answered() bool { return r.State == "" || r.State == CutOff }

// View is the state of all replicas of a company.
type View struct {
	Company  message.CompanyID `json:"company"`
	AtMS     int64             `json:"at_ms"`
	Replicas []Replica         `json:"replicas"`          // by node
	Pending  []Message         `json:"pending,omitempty"` // of a held company, oldest first; nil if the caller's role may not step
}

// Held reports whether the company is under the fault `raft hold`.
func (v View) Held() bool {
	return slices.ContainsFunc(v.Replicas, func(r Replica) bool { return r.Held && r.Answered() })
}

// Assemble builds a view from one Replica for each owner. For an owner that did not report, the caller sets only Node and State.
// Assemble fills in its last known state, from the previous view (before) or from the other replicas (RAFTLOG1). electionMS is
// the election timeout.
func Assemble(company message.CompanyID, all []Replica, before View, nowMS, electionMS int64) View {
	v := View{Company: company, AtMS: nowMS, Replicas: slices.Clone(all)}
	slices.SortFunc(v.Replicas, func(a, b Replica) int { return cmp.Compare(a.Node, b.Node) })

	leader := v.Leader()
	for i := range v.Replicas {
		r := &v.Replicas[i]
		// Fill in a replica that did not report. Of those that did, mark the ones that are out of contact with the leader.
		switch {
		case !r.Answered():
			known := lastKnown(r.Node, all, before.aged(company, r.Node, nowMS))
			known.State = r.State
			*r = known
		case leader == nil || r == leader || r.Held: // cut off has no meaning without a leader, for the leader, or under `raft hold`
		case r.missesLeader(leader, electionMS):
			r.State = CutOff
		}
		r.Peers = nil
		if r.Entries == nil {
			r.Entries = []Entry{}
		}
	}
	return v
}

// missesLeader reports whether r is out of contact with the leader: it still follows or was the leader of an earlier term, or it has
// known no leader for an election timeout.
func (r *Replica) missesLeader(leader *Replica, electionMS int64) bool {
	inEarlierTerm := (r.Leader != nil || r.SteppedDown) && r.Term < leader.Term
	timedOut := r.Leader == nil && r.SilentMS >= electionMS
	return inEarlierTerm || timedOut
}

// Leader returns the replica that leads in the highest term of those that answered, or nil if there is none.
func (v View) Leader() (leader *Replica) {
	var term uint64
	// A replica in a higher term deposes the leader found so far, even if that term has no leader yet.
	for i := range v.Replicas {
		if r := &v.Replicas[i]; r.Answered() && r.Term >= term {
			if r.Term > term {
				term = r.Term
				leader = nil
			}
			if r.Role == Leader {
				leader = r
			}
		}
	}
	return leader
}

// aged returns what v knows of a node's replica, with its age at nowMS.
func (v View) aged(company message.CompanyID, node message.NodeID, nowMS int64) Replica {
	for _, r := range v.Replicas {
		if v.Company == company && r.Node == node && r.Role != Unknown {
			r.AgeMS = r.AgeMS + max(1, nowMS-v.AtMS) // at least 1, because 0 means that it has just reported
			r.LeaseMS = 0                            // an old report says nothing about the lease now
			return r
		}
	}
	return Replica{Node: node, Role: Unknown}
}

// lastKnown returns the last known state of a node that did not report. It starts with known, the node's state in the previous
// view. It replaces that if another replica (a witness) has heard of later progress of the node: a higher term, or a longer log.
// With equal progress it keeps known, because a replica's own report says more.
func lastKnown(node message.NodeID, all []Replica, known Replica) Replica {
	for _, witness := range all {
		for _, p := range witness.Peers { // p is what the witness has heard of another replica
			progress := cmp.Or(cmp.Compare(p.Term, known.Term), cmp.Compare(p.Last, known.Last))
			if p.Node != node || progress <= 0 {
				continue
			}
			p.AgeMS = max(1, p.AgeMS)
			p.ReportedBy = &witness.Node
			p.Entries = nil

			// If the witness has the node's last entry, from the node's current term, their logs are equal up to that entry,
			// because only one leader writes the entries of a term (RAFTLOG2).
			if e, ok := witness.Entry(p.Last); ok && e.Term == p.Term {
				beyondLast := func(e Entry) bool { return e.Index > p.Last }
				p.Entries = slices.DeleteFunc(slices.Clone(witness.Entries), beyondLast)
			}
			known = p
		}
	}
	return known
}

// Indexes returns at most limit indexes that show how the logs compare, in order. It prefers the end of each log and the first
// entry that a replica does not know to be committed, and then the entries before those.
func (v View) Indexes(limit int) (all []uint64) {
	var ends []uint64 // the preferred indexes: the ends of the logs, longest first, and then the first uncommitted entries
	for _, r := range v.Replicas {
		ends = append(ends, r.Last)
	}
	slices.Sort(ends)
	slices.Reverse(ends)
	for _, r := range v.Replicas {
		if r.Commit != 0 && r.Commit < r.Last {
			ends = append(ends, r.Commit+1)
		}
	}

	// Take every end, then the entry before each, and so on until the limit is reached. For the ends 9 and 5 and the limit 5,
	// that is 9, 5, 8, 4 and 7. Do not go back beyond the first entry of a generation.
	for back := range uint64(max(limit, 0)) {
		for _, end := range ends {
			inGeneration := end & (1<<message.IndexBits - 1) // the index without its generation
			if len(all) < limit && inGeneration > back && !slices.Contains(all, end-back) {
				all = append(all, end-back)
			}
		}
	}
	slices.Sort(all)
	return all
}

// Lacks reports whether the replica's report lacks one of these entries, although its log has it.
func (r *Replica) Lacks(indexes []uint64) bool {
	return r.Answered() && slices.ContainsFunc(indexes, func(index uint64) bool {
		_, reported := r.Entry(index)
		return !reported && r.First <= index && index <= r.Last
	})
}
