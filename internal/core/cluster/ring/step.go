package ring

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// The directory says which owners a company should have, and Raft says which members it has. The company's leader closes the gap
// one Step at a time, and tells the directory when a change has finished (Record, Forget). The directory's flags on an owner
// mean:
//
//	Joining  Leaving
//	no       no       it should be a voter
//	yes      no       it should become a voter, possibly in place of an old replica (stepper.replaces)
//	no       yes      it should be removed
//	yes      yes      its join was canceled, so it should be removed unless that is too late

// Step is one action that brings a company's Raft membership closer to the owners that the directory lists.
type Step struct {
	Kind    StepKind
	Replica uint64
	Node    message.NodeID
}

// StepKind is a kind of Step.
type StepKind uint8

const (
	Settled  StepKind = iota // nothing to do
	Join                     // add Replica on Node as a learner (non-voting member)
	Wait                     // Replica is still catching up, or too few other voters are alive to remove it
	Remove                   // remove Replica
	Promote                  // make Replica a voter
	Record                   // tell the directory that Replica is a voter
	Handover                 // transfer leadership to Replica, because the leader is to be removed
	Forget                   // tell the directory that Replica has been removed
)

// Members is the current Raft membership of a company.
type Members struct {
	Voting  map[uint64]message.NodeID // the nodes of the voters, by replica ID
	Joining map[uint64]message.NodeID // likewise for the learners
	Gone    map[uint64]bool           // replicas that Raft has removed
	Lost    map[uint64]bool           // members whose disk is lost
}

// NextStep returns the next step for a company whose leader is the replica self. c has the owners that the directory lists, and
// now the members that Raft has. caughtUp reports whether a learner has the log, and down whether a node is believed dead.
//
//	replace a live replica           join, catch up, promote, remove, record
//	replace a dead one or lost disk  join, catch up, remove, promote, record
//	renew a damaged replica          remove, join, catch up, promote, record
//	remove without a replacement     remove, forget
//	cancel a join                    remove, forget; or record, if the old replica is already removed
//
// With these orders, an empty replica never counts toward the majority, and the company never loses two votes at once. Each step
// depends only on the directory and the Raft membership, so a new leader can continue where the last one stopped. A stale
// directory yields either no step or one that the current directory also calls for.
func NextStep(
	c *message.Company,
	now Members,
	self uint64,
	caughtUp func(replica uint64) bool,
	down func(message.NodeID) bool,
) Step {
	p := stepper{c: c, now: now, self: self, caughtUp: caughtUp, down: down}

	// Start with members that the directory no longer lists. Such a replica joined or was promoted, and was then lost or
	// canceled before the directory recorded that. It would otherwise count toward the quorum forever.
	var wait Step // the result if no step can be taken now: the last Wait, or Settled if there was none
	if old, ok := p.unlisted(); ok {
		wait = p.remove(old)
		if wait.Kind != Wait {
			return wait
		}
	}

	want := slices.Clone(c.Owners)
	slices.SortFunc(want, func(a, b message.Owner) int { return cmp.Compare(a.Replica, b.Replica) })
	for _, o := range want {
		switch s := p.step(o); s.Kind {
		case Settled:
		case Wait: // another owner's step may unblock this one
			wait = s
		default:
			return s
		}
	}
	return wait
}

// stepper holds the arguments of NextStep.
type stepper struct {
	c        *message.Company
	now      Members
	self     uint64
	caughtUp func(uint64) bool
	down     func(message.NodeID) bool
}

// unlisted returns the lowest replica ID that Raft has and that the directory no longer lists. An ID from c.Next on does not
// count: this copy of the directory is merely too old to list it.
func (p *stepper) unlisted() (lowest uint64, found bool) {
	for _, have := range []map[uint64]message.NodeID{p.now.Voting, p.now.Joining} {
		for replica := range have {
			if p.c.Owner(replica) == nil && replica < p.c.Next && (!found || replica < lowest) {
				lowest, found = replica, true
			}
		}
	}
	return lowest, found
}

// step returns the next step for one owner. In both switches, the first case that matches decides.
func (p *stepper) step(o message.Owner) Step {
	_, votes := p.now.Voting[o.Replica]   // Raft has it as a voter
	_, joined := p.now.Joining[o.Replica] // Raft has it as a learner
	old, replaces := p.replaces(o)        // meaningful only if o is joining
	switch {
	case !o.Joining && !o.Leaving:
		return p.stayingStep(o, votes)
	case o.Joining && o.Leaving && votes && p.tooLateToCancel(old, replaces): // joining and leaving: its join was canceled
		return Step{Record, o.Replica, o.Node}
	case o.Leaving && (votes || joined):
		return p.remove(o.Replica)
	case o.Leaving || p.now.Gone[o.Replica]: // it is not a member of Raft, so only the directory still lists it
		return Step{Forget, o.Replica, o.Node}
	}

	// The owner is joining. Over time it takes the steps Join, Wait, Promote, the removal of the old replica, and Record. If the
	// old replica is dead or has lost its disk, its removal comes before Promote.
	_, oldVotes := p.now.Voting[old]
	remains := replaces && oldVotes // the replica that it replaces has yet to be removed
	switch {
	case votes && remains:
		return p.remove(old)
	case remains && Renewing(p.c, old): // the new replica cannot start until its node has deleted the old one
		return p.remove(old)
	case votes:
		return Step{Record, o.Replica, o.Node}
	case !joined:
		return Step{Join, o.Replica, o.Node}
	case !p.caughtUp(o.Replica):
		return Step{Wait, o.Replica, o.Node}
	case remains && (p.now.Voting[old] == o.Node || p.dead(old)): // the old replica has lost its disk or is dead, so it goes first
		return p.remove(old)
	}
	return Step{Promote, o.Replica, o.Node}
}

// Renewing reports whether a new replica is joining in place of the given one, on the same node.
func Renewing(c *message.Company, replica uint64) bool {
	old := c.Owner(replica)
	return old != nil && slices.ContainsFunc(c.Owners, func(o message.Owner) bool {
		return o.Joining && o.Instead == replica && o.Node == old.Node
	})
}

// stayingStep returns the next step for an owner that is neither joining nor leaving. It needs one only if its replacement was
// canceled halfway.
func (p *stepper) stayingStep(o message.Owner, votes bool) Step {
	if p.now.Gone[o.Replica] && !p.beingReplaced(o) && !p.hasVotingSuccessor(o) { // Raft had already removed it
		return Step{Forget, o.Replica, o.Node}
	}
	if votes && p.now.Lost[o.Replica] && !p.beingReplaced(o) { // it can never vote again
		return p.remove(o.Replica)
	}
	return Step{}
}

// tooLateToCancel reports whether the join of a replica that already votes must finish: the replica that it replaces has been
// removed, or it is the only voter.
func (p *stepper) tooLateToCancel(old uint64, replaces bool) bool {
	return (replaces && p.now.Gone[old]) || len(p.now.Voting) == 1
}

// replaces returns the replica that o replaces, if any: o.Instead, or else the other replica on o's node.
func (p *stepper) replaces(o message.Owner) (uint64, bool) {
	if o.Instead != 0 {
		return o.Instead, true
	}
	for _, old := range p.c.Owners {
		if old.Node == o.Node && !old.Joining {
			return old.Replica, true
		}
	}
	return 0, false
}

// beingReplaced reports whether another replica is joining to replace o.
func (p *stepper) beingReplaced(o message.Owner) bool {
	return slices.ContainsFunc(p.c.Owners, func(j message.Owner) bool {
		old, ok := p.replaces(j)
		return j.Joining && !j.Leaving && ok && old == o.Replica
	})
}

// hasVotingSuccessor reports whether o's replacement is already a voter, even if its join was canceled.
func (p *stepper) hasVotingSuccessor(o message.Owner) bool {
	return slices.ContainsFunc(p.c.Owners, func(j message.Owner) bool {
		_, votes := p.now.Voting[j.Replica]
		return j.Joining && votes && j.Instead == o.Replica
	})
}

// dead reports whether a voter is down or has lost its disk.
func (p *stepper) dead(replica uint64) bool {
	return p.now.Lost[replica] || p.down(p.now.Voting[replica])
}

// remove returns the step that removes a replica. It waits unless a majority of the remaining voters is alive. A leader first
// transfers its leadership.
func (p *stepper) remove(replica uint64) Step {
	node, votes := p.now.Voting[replica]
	if !votes {
		return Step{Remove, replica, p.now.Joining[replica]}
	}

	live := 0
	for other := range p.now.Voting {
		if other != replica && !p.dead(other) {
			live++
		}
	}
	if live <= (len(p.now.Voting)-1)/2 {
		return Step{Wait, replica, node}
	}

	if replica != p.self {
		return Step{Remove, replica, node}
	}
	if next, ok := p.nextLeader(); ok {
		return Step{Handover, next.Replica, next.Node}
	}
	return Step{Wait, replica, node}
}

// nextLeader returns the successor of a leader that is leaving: its replacement, or else the first live voter that stays.
func (p *stepper) nextLeader() (next message.Owner, found bool) {
	for _, o := range p.c.Owners {
		_, votes := p.now.Voting[o.Replica]
		candidate := votes && o.Replica != p.self && !o.Leaving
		if !candidate || p.dead(o.Replica) || p.beingReplaced(o) {
			continue
		}
		if old, ok := p.replaces(o); o.Joining && ok && old == p.self {
			return o, true
		}
		if !found {
			next, found = o, true
		}
	}
	return next, found
}
