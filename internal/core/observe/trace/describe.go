package trace

import (
	"cmp"
	"fmt"
	"strings"

	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// This file writes the text of each event. Which fields of an event apply depends on its Kind, and event.go lists them. Most
// often, Index is the last of Count log entries, and Other is a third node, such as the leader or the node that has a vote.
// e.Way says whether the recording node has sent or received the message, or whether the event is local.
//
// Some texts need more than their event says, such as how many owners have confirmed a commit, or why a vote was refused. So the
// narrator gets every event in order through observe, which notes such facts for each replica, and then through describe if the
// trace shows it. A message is normally described once, at its sender's event.

// narrator describes events in causal order. What it says about an event comes from that event and from earlier ones (TRACE3).
type narrator struct {
	directory    *message.Directory
	replicas     map[replicaKey]*replica
	disconnected map[[2]message.NodeID]bool // the pairs of nodes whose lost connection has been described
	resized      map[message.CompanyID]bool // companies whose owners change during the trace; the directory has only the final ones
}

type replicaKey struct {
	node    message.NodeID
	company message.CompanyID
}

// replica is what the events so far have shown of one replica. observe writes all fields but shownAck.
type replica struct {
	// As a leader. commit counts the acknowledgments.
	acks    map[message.NodeID]uint64 // the highest index that each follower has acknowledged to it
	ackTerm uint64                    // the term of those acknowledgments

	// As a follower or a voter.
	followedTerm uint64                    // the term of the last append that it received
	asked        map[message.NodeID]uint64 // for refusal: the term in each candidate's last request for a pre-vote
	stored       bool                      // it has received entries or a snapshot during the trace
	shownAck     uint64                    // the index in its last acknowledgment that the trace shows; message sets it
	previous     map[uint64]uint64         // for rejection: index -> term of the entry that each received append had to follow
	unanswered   bool                      // it has received entries or a snapshot, and not replied yet
}

// replica returns the record of a replica, and creates it if necessary.
func (n *narrator) replica(node message.NodeID, company message.CompanyID) *replica {
	r := n.replicas[replicaKey{node, company}]
	if r == nil {
		r = &replica{
			acks:     map[message.NodeID]uint64{},
			asked:    map[message.NodeID]uint64{},
			previous: map[uint64]uint64{},
		}
		n.replicas[replicaKey{node, company}] = r
	}
	return r
}

// observe notes what an event shows of its replica, whether or not the trace includes the event.
func (n *narrator) observe(e *linked) {
	r := n.replica(e.Node, e.Company)
	if e.Way == Received && e.Kind == Append {
		r.followedTerm = e.Term
		r.previous[e.Index-e.Count] = e.LogTerm // Index-Count is the entry before the appended ones
	}

	switch {
	case e.Kind == Ack || e.Kind == NewerTerm: // a reply to an append; a leader also notes who has acknowledged what
		r.unanswered = false
		accepted := e.Way == Received && e.Kind == Ack && !e.Rejected
		if accepted && e.Term >= r.ackTerm {
			if e.Term > r.ackTerm {
				clear(r.acks)
			}
			r.ackTerm = e.Term
			r.acks[e.From] = max(r.acks[e.From], e.Index)
		}
	case e.Way != Received: // the remaining cases concern only received messages
	case e.Kind == PreVote:
		r.asked[e.From] = e.Term
	case e.Kind == Append && e.Count > 0, e.Kind == Snapshot:
		r.stored, r.unanswered = true, true
	}
}

// describe returns the text of an event, or "" if it adds nothing to the trace.
func (n *narrator) describe(e *linked) string {
	switch e.Way {
	case Local:
		return n.local(e)
	case Sent:
		return n.message(e)
	case Withheld:
		return withheld(e)
	case Received:
		if e.ignored { // a vote request that got no reply
			return ignored(e)
		}
		if e.send == nil { // the sender's event is missing, so describe the message here
			return n.message(e)
		}
	}
	return ""
}

// local describes an event that is not a message.
func (n *narrator) local(e *linked) string {
	term := message.TermText(e.Term)
	switch e.Kind {
	case Note:
		return e.Detail
	case Start:
		return "start the process"
	case Disconnect: // there is one connection in each direction, so describe only the first that closes
		if pair := [2]message.NodeID{e.Node, e.other()}; !n.disconnected[pair] {
			n.disconnected[pair] = true
			return "lose the connection to " + Name(e.other())
		}
	case Timeout:
		return "election timeout"
	case Leader:
		if e.won() { // the new leader is the recording node
			return "become the leader of term " + term
		}
		return fmt.Sprintf("follow %s in term %s", Name(e.other()), term)
	case StepDown:
		return "step down as the leader of term " + term
	case SyncVote:
		if e.Other == nil {
			return "sync term " + term
		}
		return fmt.Sprintf("sync term %s and its vote for %s", term, e.otherName())
	case Sync:
		if e.Last != 0 { // the entries replace the end of the log, which was at Last
			return fmt.Sprintf("sync %s (%s), overwriting its own %s", e.entries(), e.EntryTerms(), Entries(e.first(), e.Last))
		}
		return "sync " + e.entries()
	case Commit:
		return n.commit(e)
	case Apply:
		if e.Op == message.NONE {
			return "apply " + e.entries()
		}
		return fmt.Sprintf("apply %s (%s)", e.entries(), opName(e.Op))
	case Restore:
		return "load a snapshot up to entry " + message.IndexText(e.Index)
	case Read:
		if e.Detail == UnderLease {
			return "read locally under the leader lease"
		}
		return "read now that a majority has confirmed"
	}
	return ""
}

// learnsCommit begins the text of a follower's Commit.
const learnsCommit = "learn the commit of "

// commit describes a Commit. For a leader, it counts the acknowledgments that it has received.
func (n *narrator) commit(e *linked) string {
	r := n.replica(e.Node, e.Company)
	if r.followedTerm == e.Term { // the node is a follower in this term
		return learnsCommit + e.entries()
	}

	// Count the voting owners, and those that have the entry. The count is shown only if it is a plausible majority.
	have := 1 // the leader itself
	voters := 0
	if c := n.directory.Company(e.Company); c != nil && r.ackTerm == e.Term && !n.resized[e.Company] {
		for _, o := range c.Owners {
			if o.Joining { // a learner
				continue
			}
			voters++
			if r.acks[o.Node] >= e.Index {
				have++
			}
		}
	}
	if have == 1 || 2*have <= voters || have > voters { // the trace lacks acknowledgments, or the owners have changed
		return "commit " + e.entries()
	}
	return fmt.Sprintf("commit %s: confirmed by %d of %d owners", e.entries(), have, voters)
}

// message describes a message. It returns "" for one that says nothing new.
func (n *narrator) message(e *linked) string {
	term := message.TermText(e.Term)
	switch e.Kind {
	case Request:
		return request(&e.Event)
	case Reply:
		return reply(&e.Event)
	case Append:
		if e.Count == 0 {
			return "announce commit index " + message.IndexText(e.Commit)
		}
		terms := e.EntryTerms()
		if e.Detail != "" && e.Count == 1 { // Detail says that the entry is a no-op or a membership change
			terms += ", " + e.Detail
		}
		return fmt.Sprintf("append %s (%s)", e.entries(), terms)
	case Ack:
		if e.Rejected {
			return n.rejection(e)
		}
		// Show only an acknowledgment of new entries. A follower also acknowledges each announcement of the commit index, which
		// says nothing new. r.stored tells the two apart, but it comes from the follower's events. If e is the leader's receipt,
		// those are missing (see describe), so the higher index alone decides.
		if r := n.replica(e.From, e.Company); e.Index > r.shownAck && (r.stored || e.Way == Received) {
			r.shownAck = e.Index
			return "acknowledge " + message.IndexText(e.Index)
		}
	case Confirm:
		return "ask to confirm its leadership of term " + term
	case ConfirmAck:
		return "confirm the leader"
	case PreVote:
		return "request pre-votes for term " + term
	case Vote:
		return fmt.Sprintf("request votes for term %s (last entry %s, term %s)",
			term, message.IndexText(e.Index), message.TermText(e.LogTerm))
	case PreVoteReply:
		if e.Rejected {
			return "refuse the pre-vote" + n.refusal(e)
		}
		return "grant the pre-vote"
	case VoteReply:
		if e.Rejected {
			return "refuse the vote" + n.refusal(e)
		}
		return "grant the vote"
	case Transfer:
		return "transfer the leadership: start an election now"
	case NewerTerm:
		return "refuse an outdated message: it is in term " + term
	case Snapshot:
		return fmt.Sprintf("snapshot up to entry %s (%s)", message.IndexText(e.Index), message.SizeText(e.Size))
	}
	return ""
}

// rejection describes a rejected append. It names the entry that the append had to follow (e.Index), and what the follower has
// instead: a log that ends at e.Last, or an entry of the term e.LogTerm.
func (n *narrator) rejection(e *linked) string {
	text := "reject: previous entry " + message.IndexText(e.Index)
	if term := n.replica(e.From, e.Company).previous[e.Index]; term != 0 {
		text += " (term " + message.TermText(term) + ")"
	}
	switch {
	case e.Index > e.Last:
		return text + " is missing, its log ends at " + message.IndexText(e.Last)
	case e.LogTerm != 0:
		return text + " has term " + message.TermText(e.LogTerm) + " in its log"
	}
	return text + " has another term in its log"
}

// refusal returns why a voter has refused, which the reply itself does not say. Raft refuses a pre-vote if the voter has already
// reached the requested term, and a vote if the voter has voted for another node. The only other reason, for both, is that the
// candidate's log is behind. The result is "" if the events do not show the reason.
func (n *narrator) refusal(e *linked) string {
	// The events that show the reason are the voter's, so e must be its sending of the reply. e.To is then the candidate, asked
	// is the term that the candidate wants, e.Term is the voter's term, and e.Other is the node that has its vote.
	asked, known := n.replica(e.Node, e.Company).asked[e.To]
	switch {
	case e.Way != Sent, e.Kind == PreVoteReply && !known:
		return ""
	case e.Kind == PreVoteReply && asked <= e.Term:
		return ": it is already in term " + message.TermText(e.Term)
	case e.Kind == VoteReply && e.Other != nil && *e.Other != e.To:
		return ": it has voted for " + e.otherName()
	}
	return ": the log of " + Name(e.To) + " is behind its own"
}

// ignored describes the receipt of a vote request that got no reply. e.Other is the leader that the voter knew, if any.
func ignored(e *linked) string {
	text := "ignore the vote request of " + Name(e.From)
	if e.Kind == PreVote {
		text = "ignore the pre-vote request of " + Name(e.From)
	}
	switch {
	case e.Other == nil:
		return text
	case *e.Other == e.Node:
		return text + ": it is the leader"
	}
	return text + ": it still follows " + Name(*e.Other)
}

// withheld describes a message that its node did not send.
func withheld(e *linked) string {
	switch e.Kind {
	case Vote:
		return "withhold its vote request to " + Name(e.To) + ": a leader lease may still be valid"
	case VoteReply:
		return "withhold its vote for " + Name(e.To) + ": a leader lease may still be valid"
	}
	return "withhold its acknowledgment to " + Name(e.To) + ": it has voted in a later term"
}

// opName returns the name of an operation. Those of two-phase commit have other names on the wire.
func opName(op message.Op) string {
	switch op {
	case message.PREPARE:
		return "PREPARE"
	case message.COMMITPREPARED:
		return "COMMIT PREPARED"
	}
	return op.String()
}

// request describes a request, with its phase if it is part of a register operation or of two-phase commit. A transaction
// commits by PREPARE, a deciding CHANGE and COMMITPREPARED, and an allocation over several companies by RESERVE, COMMIT and
// CONFIRM.
func request(e *Event) string {
	text := opName(e.Op)
	// For a register operation, Company holds the register's space.
	register := message.RegisterID{Space: message.Space(e.Company), Address: uint64(e.Address)}
	switch {
	case e.Op == message.REGTAG:
		return "phase 1: get the tag of " + register.String()
	case e.Op == message.REGGET:
		return "phase 1: get the tag and value of " + register.String()
	case e.Op == message.REGPUT:
		return "phase 2: store " + register.String()
	case e.Op == message.PREPARE || e.Op == message.RESERVE:
		return "phase 1: " + text
	case e.Detail == Decision || e.Op == message.COMMIT:
		return "decide to commit: " + text
	case e.Op == message.COMMITPREPARED || e.Op == message.CONFIRM:
		return "phase 2: " + text
	case e.Op == message.TAGS:
		return "TAGS (check a name)"
	case e.Op == message.LEADER:
		return "LEADER (transfer the leadership)"
	case e.Op == message.APPLIED:
		return "APPLIED (wait until the owner has caught up)"
	case e.Op == message.REVOKE:
		text = "recall the lease on"
	}

	if e.Size != 0 {
		text += " " + plural.Count(e.Size, "byte")
	}
	if e.Address != 0 {
		text += " at " + e.Address.String()
	}
	return text
}

// reply describes a reply. e.Op is the operation of its request.
func reply(e *Event) string {
	switch {
	case e.Status != message.Done:
		return "reply: " + strings.ReplaceAll(e.Status.String(), "_", " ")
	case e.Op == message.REGTAG:
		return "reply with its tag"
	case e.Op == message.REGGET:
		return "reply with its tag and value"
	case e.Op == message.REGPUT:
		return "reply: stored"
	case e.Op == message.REVOKE:
		return "give up the lease"
	}
	return "reply"
}

// entries names the log entries that e is about.
func (e *Event) entries() string { return Entries(e.first(), e.Index) }

// EntryTerms names the terms of the entries in an Append or a Sync.
func (e *Event) EntryTerms() string {
	if e.FirstTerm != e.LastTerm {
		return "terms " + message.TermText(e.FirstTerm) + "-" + message.TermText(e.LastTerm)
	}
	return "term " + message.TermText(cmp.Or(e.LastTerm, e.Term))
}

// Entries names a range of log entries.
func Entries(first, last uint64) string {
	if first == last {
		return "entry " + message.IndexText(last)
	}
	return "entries " + message.IndexText(first) + "-" + message.IndexText(last)
}

// other returns e.Other, or NoNode if it is nil.
func (e *Event) other() message.NodeID {
	if e.Other == nil {
		return message.NoNode
	}
	return *e.Other
}

// otherName names e.Other as seen from the recording node.
func (e *Event) otherName() string {
	if e.other() == e.Node {
		return "itself"
	}
	return Name(e.other())
}
