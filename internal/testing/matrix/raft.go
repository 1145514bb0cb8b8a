package matrix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	elections "dmalloc/election"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// This file tests the commands that show Raft at work: `trace`, `raft` and `leaders`. The last two are checked by a look, which
// compares a command's output with the recorded timeline. l.ask runs the command and decodes its JSON, and l.require records a
// finding unless its condition holds. Methods such as l.available, l.reachable and l.unreachable report only what is certain, so
// a node may be neither reachable nor unreachable.

// traceKill kills nodes while all nodes record their events, and then merges the events as the shell's `trace` does. The trace
// must show the restart.
func traceKill(r *run) {
	fetch := func() (lanes []trace.Lane) { // a lane is the events of one node
		for _, id := range r.running() {
			r.operate("fetch the events of node "+id.String(), func(ctx context.Context) error {
				var cursor trace.Cursor
				a, err := r.admin.Ask(ctx, id, cursor.Request(true)) // true includes heartbeats
				if err != nil {
					return err
				}
				b, err := cursor.Read(a)
				lanes = append(lanes, trace.Lane{Node: id, Events: b.Events})
				return err
			})
		}
		return lanes
	}

	fetch() // starts the recording
	kill(r)
	t := trace.Build(fetch(), r.directory())
	if !slices.ContainsFunc(t.Steps, func(s trace.Step) bool { return s.Kind == trace.Start }) {
		r.fail(history.Stuck, "the trace of a restart has %d events, but no start", len(t.Steps))
	}
}

// raft checks the output of `raft` for one company. It compares each replica's row with that replica's true state, and the
// replicas' committed entries with each other. A call l.claim(said, isTrue, isFalse, ...) requires that the output makes a
// statement if it is certainly true, and does not make it if it is certainly false. l.recent is the timeline while the command
// ran, and for a few seconds before.
func (l *look) raft() {
	var v raftlog.View
	c := l.company
	if !l.ask("raft "+c.String(), listingLimit, &v) {
		return
	}
	l.require(v.Leader() != nil || !l.available(c), "company %s has a leader", c)

	committed := map[uint64]uint64{} // terms by index
	for _, x := range v.Replicas {
		l.claim(x.State == raftlog.Unreachable, l.unreachable(x.Node), l.reachable(x.Node), "node %s is unreachable", x.Node)
		for _, e := range x.Entries {
			if e.Index <= x.Commit && x.Answered() {
				committed[e.Index] = cmp.Or(committed[e.Index], e.Term)
				l.require(committed[e.Index] == e.Term, "committed entry %d has two terms", e.Index)
			}
		}

		first := l.recent[0].replica(c, x.Node)    // the replica's true state before the command
		last := l.recent.last().replica(c, x.Node) // and after it
		// The remaining checks need a replica that has answered, and has had the same leader throughout. SinceMS is for how long
		// it has had that leader.
		if !x.Answered() || last.SinceMS <= time.Since(l.recent[0].at).Milliseconds() {
			continue
		}
		appliedInRange := first.Applied <= x.Applied && x.Applied <= last.Applied
		l.require(x.Term == last.Term && appliedInRange, "node %s went from %+v to %+v", x.Node, first, last)
		leads := isNode(last.Leader, x.Node) // the replica takes itself for the leader
		l.claim(x.Role == raftlog.Leader, leads, !leads, "node %s leads", x.Node)
		// The next two claims are one-sided. The timeline never proves that a replica campaigns, and never disproves that it has
		// voted for itself.
		l.claim(strings.HasSuffix(x.Role, raftlog.Candidate), false, last.Leader != nil, "node %s campaigns", x.Node)
		l.claim(isNode(x.Vote, x.Node), leads || x.Role == raftlog.Candidate, false, "node %s has voted for itself", x.Node)

		// If the company had a leader throughout, the view must say whether that leader reaches the replica. Learners are exempt.
		leader, ok := l.recent.leader(c)
		if ok && l.available(c) {
			cut := l.recent.always(func(m *moment) bool { return m.faults[fault{severed, *leader.Leader, x.Node}] })
			connected := l.recent.always(func(m *moment) bool { return m.reaches(*leader.Leader, x.Node) })
			votes := x.Role != raftlog.Learner
			l.claim(x.State == raftlog.CutOff, cut && votes, connected && votes, "node %s is cut off", x.Node)
		}
	}
}

// leaders compares the output of `leaders`, the history of each company's leaders, with the whole timeline. It does so only if
// all nodes have answered, and their clocks have always roughly agreed.
func (l *look) leaders() {
	var x struct {
		Leaders []elections.Term
		Failed  []elections.Failure
	}
	all := l.sample() // the whole timeline, up to now
	d := all.last().directory
	if !l.ask("leaders", listingLimit, &x) {
		return
	}
	silent := func(n message.Node) bool { return !l.reachable(n.ID) }
	if slices.ContainsFunc(d.Present(), silent) || l.during.last().skew > time.Second {
		return
	}

	for _, c := range d.Companies {
		terms := slices.DeleteFunc(slices.Clone(x.Leaders), func(t elections.Term) bool { return t.Company != c.ID })
		l.said = fmt.Sprintf("%+v", terms) // so that a finding quotes only this company's terms
		// No node may have voted for both the winner and a loser of one election.
		for _, t := range terms {
			for _, f := range x.Failed {
				votedForWinner := func(n message.NodeID) bool { return slices.Contains(t.Votes, n) }
				sameElection := f.Company == c.ID && f.Term == t.Term
				votedTwice := sameElection && slices.ContainsFunc(f.Votes, votedForWinner)
				l.require(!votedTwice, "a node has also voted in %+v", f)
			}
		}
		// The reported terms must match every moment of the timeline.
		for _, m := range all {
			err := all.checkTerms(c.ID, terms, m.at)
			if !l.require(err == nil, "at %d ms, %v", m.at.UnixMilli(), err) {
				break
			}
		}
	}
}

// checkTerms compares the terms that `leaders` reports for company c with the timeline p, at one time. It returns an error if
// they show a leader that cannot have led then, or omit one that did.
//
// terms is in order of time, and each lasts from FromMS to ToMS, which is 0 if it has not ended. GapMS is the time without a
// leader that precedes a term. The reported times are inexact, so only what was true throughout a margin around at counts as the
// truth.
func (p period) checkTerms(c message.CompanyID, terms []elections.Term, at time.Time) error {
	// The nodes note the times by their own clocks, and sample their leaders twice a second.
	margin := 600*time.Millisecond + 2*p.last().skew
	near := p.around(at, margin, margin)
	// Skip a time that cannot be judged. While a node is joining, the timeline may not know that it runs.
	atEdge := near[0] == p[0] || near.last() == p.last() // the timeline does not cover the whole margin
	if atEdge || !near.never(func(m *moment) bool { return m.joining }) {
		return nil
	}

	var t, next elections.Term // the last term that had begun at that time, and the one after it
	for _, x := range terms {
		next = x
		if x.FromMS > at.UnixMilli() {
			break
		}
		t = x
	}

	leader, led := near.leader(c)                                    // the true leader, if there was one throughout the margin
	shown := t.Term != 0 && (t.ToMS == 0 || t.ToMS > at.UnixMilli()) // the view shows a leader at that time
	inGap := !shown && t.Term != 0 && next.FromMS > t.ToMS           // the view shows that time as a gap between t and next
	// A node that has stopped still looks alive if a fault has held up its last messages.
	mayLookAlive := func(m *moment) bool { return m.nodes[t.Leader] != nil || m.delays(t.Leader) }
	hasMajority := func(m *moment) bool { return m.spare(c) >= 0 } // spare: the failures that it still tolerates

	// The first three cases find impossible statements, and the last two accept the view.
	switch {
	case shown && near.never(mayLookAlive):
		return fmt.Errorf("node %s was not running", t.Leader)
	case shown && p.around(at, detection+margin, margin).never(hasMajority):
		return errors.New("the company had no majority")
	case inGap && next.GapMS != next.FromMS-t.ToMS:
		return errors.New("the gap has the wrong length")
	case !led: // there is no certain leader that the view could have omitted
		return nil
	case shown && t.Term == leader.Term && t.Leader == *leader.Leader:
		return nil
	}

	// The view omits the true leader. That is allowed only if the leader's replica has been lost since, and with it the record of
	// its term, and if the view does not pretend to know what happened then.
	keptReplica := func(m *moment) bool { return m.replica(c, *leader.Leader).Replica == leader.Replica }
	forgotten := !p.around(at, 0, time.Since(at)).always(keptReplica)
	admitsIgnorance := t.Term == 0 || t.EndSeenBy == elections.ByNobody || next.Cause == elections.Unknown
	if forgotten && admitsIgnorance {
		return nil // the gap is shown as an upper bound
	}
	return fmt.Errorf("node %s led in term %d", leader.Leader, leader.Term)
}
