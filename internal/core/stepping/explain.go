package stepping

import (
	"fmt"
	"slices"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

// This file produces the sentences that tell a user what a replica did in one step. It infers that by comparing the replica's
// state before and after the step. Each text is the predicate of a sentence whose subject is the node, such as "grants the
// vote".
//
// The switches in this file depend on their order: each case assumes that the earlier ones have not matched.
//
// Two counters of a Replica show a message that it has produced but not queued. Withheld counts those that would have broken a
// promise to a leader that has a lease, and Overflow those that did not fit into the queue (Pending).

// change is a replica before and after a step.
type change struct {
	before, after Replica
	sent          []raftlog.Message // the messages that it queued during the step
	withTerms     bool              // the text gives the terms of the entries that were overwritten, and of their replacements
}

func newChange(before, after Replica) change {
	old := func(m raftlog.Message) bool {
		return slices.ContainsFunc(before.Pending, func(x raftlog.Message) bool { return x.ID == m.ID })
	}
	sent := slices.DeleteFunc(slices.Clone(after.Pending), old)
	return change{before: before, after: after, sent: sent}
}

// step returns the Step with the given explanation, and adds a note about messages that were withheld or lost.
func (c change) step(text string) Step {
	s := Step{Node: c.after.Node, Text: text, Sent: []uint64{}}
	for _, m := range c.sent {
		s.Sent = append(s.Sent, m.ID)
	}
	if c.after.Withheld > c.before.Withheld {
		s.Text += "; it withholds a message, because a leader lease may still be valid"
	}
	if c.after.Overflow > c.before.Overflow {
		s.Text += "; its queue is full, so a message is lost"
	}
	return s
}

// ExplainTimeout says what a replica did when its timer ended.
func ExplainTimeout(before, after Replica) Step {
	c := newChange(before, after)
	switch {
	case before.Role == raftlog.Leader && after.Role == raftlog.Leader:
		return c.step("is the leader, so its timer makes it send heartbeats")
	case before.Role == raftlog.Leader:
		return c.step("steps down, because no majority has answered it for an election timeout")
	case after.Role == raftlog.PreCandidate:
		return c.step("times out, and asks whether it could win " + term(after.Term+1))
	case after.Role == raftlog.Leader:
		return c.step("times out and, as the only voter, becomes the leader of " + term(after.Term))
	}
	return c.step("starts no election, because it is not a voter")
}

// Explain says what a replica did with a message, and why (STEPPING3).
func Explain(m raftlog.Message, before, after Replica) Step {
	c := newChange(before, after)
	s := c.explain(m)

	c.withTerms = true
	if detailed := c.explain(m).Text; detailed != s.Text {
		s.Detailed = detailed
	}
	return s
}

func (c change) explain(m raftlog.Message) Step {
	before, after := c.before, c.after
	text := c.handled(m)
	// If the message made the replica a follower in a newer term, say that first. For a candidate or a leader, text already
	// names the new term.
	if after.Term > before.Term && after.Role != raftlog.Candidate && after.Role != raftlog.Leader {
		moved := "moves to " + term(after.Term)
		if before.Role == raftlog.Leader {
			moved = "steps down and " + moved
		}
		switch trace.Kind(m.Kind) {
		case trace.Vote, trace.Append, trace.Heartbeat, trace.Snapshot: // a request, which the replica has also handled
			text = moved + ", and " + text
		default: // a reply, whose term was its only effect
			text = moved + " as a follower, because " + trace.Name(m.From) + " has reached that term"
		}
	}

	s := c.step(text)
	s.Message = &m
	return s
}

// handled explains what the replica did with m, apart from moving to a newer term.
func (c change) handled(m raftlog.Message) string {
	if m.Term < c.before.Term {
		verb := "ignores"
		if len(c.sent) > 0 {
			verb = "refuses"
		}
		return fmt.Sprintf("%s it, because %s is older than its own %s", verb, term(m.Term), term(c.before.Term))
	}

	switch trace.Kind(m.Kind) {
	case trace.PreVote:
		return c.voted(m, "pre-vote")
	case trace.Vote:
		return c.voted(m, "vote")
	case trace.PreVoteReply:
		return c.counted(raftlog.PreCandidate, "pre-vote")
	case trace.VoteReply:
		return c.counted(raftlog.Candidate, "vote")
	case trace.Append:
		return c.appended(m)
	case trace.Ack, trace.HeartbeatAck:
		return c.acknowledged(m)
	case trace.Heartbeat:
		if c.after.Role == raftlog.Learner { // a learner starts no elections, so its timer is of no interest
			return "follows " + trace.Name(m.From) + c.learned()
		}
		return "restarts its election timer" + c.learned()
	case trace.Snapshot:
		if c.after.Commit > c.before.Commit {
			return "loads the snapshot"
		}
	case trace.Transfer:
		if c.after.Term > c.before.Term {
			return "becomes a candidate in " + term(c.after.Term) + " at once, without a pre-vote"
		}
	}
	return "ignores it, because it brings nothing new"
}

// voted explains the answer to a request for a vote or a pre-vote.
func (c change) voted(m raftlog.Message, what string) string {
	b := c.before
	last, _ := b.Entry(b.Last) // its last log entry
	// The reply, if there is one, is c.sent[0]. The cases after the one that grants the vote find the reason for a refusal.
	switch {
	case c.after.Withheld > b.Withheld || c.after.Overflow > b.Overflow: // the reply was not queued, so its content is unknown
		return "decides on the " + what
	case len(c.sent) == 0 && b.Role == raftlog.Leader:
		return "ignores it, because it is the leader"
	case len(c.sent) == 0:
		return "ignores it, because it has heard from its leader since the last timeout"
	case !c.sent[0].Rejected:
		return "grants the " + what + ": " + trace.Name(m.From) + "'s log is up to date"
	case what == "pre-vote" && m.Term == b.Term:
		return "refuses, because it is already in " + term(b.Term)
	case what == "vote" && m.Term == b.Term && b.Vote != nil && *b.Vote == b.Node:
		return "refuses, because it has voted for itself in " + term(b.Term)
	case what == "vote" && m.Term == b.Term && b.Vote != nil && *b.Vote != m.From:
		return "refuses, because it has voted for " + trace.Name(*b.Vote) + " in " + term(b.Term)
	}
	return fmt.Sprintf("refuses, because its own log is more up to date: last is %s (%s)", message.IndexText(b.Last), term(last.Term))
}

// counted explains what a reply to a request for a vote or a pre-vote does to the campaign. role is the role that asks for such
// votes.
func (c change) counted(role, what string) string {
	majority := c.after.Voters/2 + 1
	switch {
	case c.before.Role != role:
		return "ignores it, because it is not asking for " + what + "s any more"
	case c.after.Role == role && c.after.Grants == c.before.Grants:
		return fmt.Sprintf("still has %d of the %d %ss that it needs", c.after.Grants, majority, what)
	case c.after.Role == role:
		return fmt.Sprintf("has %d of the %d %ss that it needs", c.after.Grants, majority, what)
	case c.after.Role == raftlog.Leader:
		return fmt.Sprintf("has %d votes, so it leads %s, and appends a no-op", majority, term(c.after.Term))
	case c.after.Role == raftlog.Candidate:
		return fmt.Sprintf("has %d pre-votes, so it starts %s, and votes for itself", majority, term(c.after.Term))
	}
	return "becomes a follower, because a majority has refused"
}

// appended explains a follower's consistency check, and what it stored.
func (c change) appended(m raftlog.Message) string {
	// m carries Count entries, of which the last has m.Index. previous is the entry before them, whose term is m.LogTerm.
	previous := m.Index - m.Count
	if slices.ContainsFunc(c.sent, func(x raftlog.Message) bool { return x.Rejected }) {
		if own, ok := c.before.Entry(previous); ok {
			return fmt.Sprintf("rejects it, because its entry %s has %s, not %s", message.IndexText(previous), term(own.Term), term(m.LogTerm))
		}
		return "rejects it, because it has no entry " + message.IndexText(previous)
	}

	// Entries were overwritten if the log has become shorter, or if an entry has another term than before. A replica reports
	// only its last entries, however. If those do not reach back to the message's first, the place of the conflict is unknown.
	reachesBack := func(e raftlog.Entry) bool { return e.Index <= previous+1 }
	if c.after.Last < c.before.Last && !slices.ContainsFunc(c.before.Entries, reachesBack) {
		return "discards the end of its log, and syncs up to entry " + message.IndexText(c.after.Last) + c.learned()
	}
	for _, old := range c.before.Entries {
		if now, ok := c.after.Entry(old.Index); ok && now.Term != old.Term {
			discarded := c.entriesFrom(old.Index, c.before)
			synced := c.entriesFrom(old.Index, c.after)
			return fmt.Sprintf("discards its %s, and syncs %s", discarded, synced) + c.learned()
		}
	}

	if c.after.Last > c.before.Last {
		return "syncs " + trace.Entries(c.before.Last+1, c.after.Last) + c.learned()
	}
	return "stores nothing new" + c.learned()
}

// entriesFrom names the entries of a log from an index to its end.
func (c change) entriesFrom(first uint64, r Replica) string {
	text := trace.Entries(first, r.Last)
	if !c.withTerms {
		return text
	}

	oldest, _ := r.Entry(first)
	newest, _ := r.Entry(r.Last)
	if oldest.Term == newest.Term {
		return fmt.Sprintf("%s (%s)", text, term(oldest.Term))
	}
	return fmt.Sprintf("%s (terms %s-%s)", text, message.TermText(oldest.Term), message.TermText(newest.Term))
}

// learned describes a follower's new commit index.
func (c change) learned() (text string) {
	if c.after.Commit > c.before.Commit {
		text = ", and learns that entry " + message.IndexText(c.after.Commit) + " is committed"
	}
	if c.before.Role == raftlog.Learner && c.after.Role == raftlog.Follower {
		text += ", which makes it a voter"
	}
	return text
}

// acknowledged explains what a leader concludes from a follower's reply.
func (c change) acknowledged(m raftlog.Message) string {
	// before and after are the leader's record of the sender. Match is the last entry that the follower is known to have, and
	// Next is the next one to send to it.
	before, _ := c.before.Follower(m.From)
	after, member := c.after.Follower(m.From)
	from := trace.Name(m.From)
	switch {
	case c.before.Role != raftlog.Leader:
		return "ignores it, because it is not the leader"
	case c.after.Commit > c.before.Commit:
		return c.committed()
	case !member:
		return "ignores it, because " + from + " is not a member"
	case m.Kind == string(trace.HeartbeatAck) && len(c.sent) > 0:
		return "sends an append, because " + from + " has not confirmed its last entry"
	case m.Kind == string(trace.HeartbeatAck):
		return "notes that the follower is alive"
	case m.Rejected && len(c.sent) > 0:
		return "lowers the next index of " + from + " to " + message.IndexText(after.Next) + ", and tries again"
	case after.Match == before.Match:
		return "learns nothing new"
	case after.Match <= c.after.Commit:
		return "raises the follower's match index to " + message.IndexText(after.Match)
	case after.Learner:
		return "raises the match index of " + from + ", but a learner does not count for a commit"
	}

	if have := c.after.confirmed(after.Match); 2*have <= c.after.Voters {
		return fmt.Sprintf("cannot commit entry %s yet: %d of %d voters have confirmed it", message.IndexText(after.Match), have, c.after.Voters)
	}
	// A majority has the entry, but Raft commits only entries of the leader's own term by counting.
	return "cannot commit entry " + message.IndexText(after.Match) + " by counting, because it is from an earlier term"
}

// committed describes a leader's commit. Applying the entries may have changed the voters.
func (c change) committed() string {
	text := "commits " + trace.Entries(c.before.Commit+1, c.after.Commit)
	if c.after.Voters != c.before.Voters {
		return fmt.Sprintf("%s; from now on, a majority is %d of %d voters", text, c.after.Voters/2+1, c.after.Voters)
	}
	what := "it"
	if c.after.Commit > c.before.Commit+1 {
		what = "the last"
	}
	return fmt.Sprintf("%s: %d of %d voters have confirmed %s", text, c.after.confirmed(c.after.Commit), c.after.Voters, what)
}

// confirmed counts the voters that a leader knows to have an entry, including itself.
func (r *Replica) confirmed(index uint64) int {
	have := 1
	for _, p := range r.Followers {
		if !p.Learner && p.Match >= index {
			have++
		}
	}
	return have
}

func term(t uint64) string { return "term " + message.TermText(t) }
