package rafttrace

import (
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/server/observe/recorder"
	"dmalloc/internal/sys/syncmap"
	"dmalloc/message"
)

// This file translates between two vocabularies:
//
//   - Dragonboat calls a Raft group a shard, and numbers its members as replicas. An event names the company and the nodes.
//   - Each generation of a company is a new Raft group. An event's terms and indexes include the generation, so Raft's numbers
//     pass through Group.term and Group.index.
//
// The fields of a trace.Event have a meaning for each kind of event, which package trace documents with the kinds.

// Group describes a Raft group, which is one generation of a company.
type Group struct {
	Company             message.CompanyID
	TermBase, IndexBase uint64          // what the generation adds to Raft's terms and indexes
	Leader              *message.NodeID // as far as this node knows; nil if there is none
}

func (g Group) term(t uint64) uint64  { return addBase(g.TermBase, t) }
func (g Group) index(i uint64) uint64 { return addBase(g.IndexBase, i) }

// addBase leaves 0, which means none, unchanged.
func addBase(base, n uint64) uint64 {
	if n == 0 {
		return 0
	}
	return base + n
}

// Tracer records the Raft events of one node. Its zero value records nothing.
type Tracer struct {
	*recorder.Recorder
	Self message.NodeID // this node

	// Package owner supplies these lookups.
	Group     func(shard uint64) Group
	NodeOf    func(id message.CompanyID, replica uint64) (message.NodeID, bool)
	LastIndex func(shard uint64) uint64        // the last index of the local replica's log on disk
	TermAt    func(shard, index uint64) uint64 // the term of an entry in that log; 0 if it lacks the entry

	// votes maps a shard to the replica that has this node's vote, or to 0. Saving writes it, and Describe reads it to say who
	// has got the vote that a reply refuses. It is current while the recorder is on, because Raft saves a vote before it sends
	// the reply.
	votes syncmap.Map
}

// Messages records Raft messages between this node and a peer.
func (t *Tracer) Messages(way trace.Way, peer message.NodeID, batch []pb.Message) {
	if !t.On() {
		return
	}
	if way == trace.Received {
		t.Between(way, peer, t.Self, batch)
	} else {
		t.Between(way, t.Self, peer, batch)
	}
}

// Between records Raft messages between any two nodes.
func (t *Tracer) Between(way trace.Way, from, to message.NodeID, batch []pb.Message) {
	for i := range batch {
		m := &batch[i]
		e := t.Describe(m)
		if e.Kind == "" {
			continue
		}

		e.Way = way
		e.From, e.To = from, to
		if e.Kind == trace.Ack && e.Rejected && from == t.Self { // add the term that this node has at the rejected index
			g := t.Group(m.ShardID)
			e.LogTerm = g.term(t.TermAt(m.ShardID, m.LogIndex))
		}
		t.Record(e)
	}
}

// Describe returns the event of a message. It has no Kind if traces omit such messages.
func (t *Tracer) Describe(m *pb.Message) trace.Event {
	g := t.Group(m.ShardID)
	e := trace.Event{Company: g.Company, Term: g.term(m.Term), Rejected: m.Reject}

	switch m.Type {
	case pb.Replicate:
		// In a Replicate, LogIndex and LogTerm identify the entry before the first one that is sent.
		e.Kind = trace.Append
		e.Count = uint64(len(m.Entries))
		e.Commit = g.index(m.Commit)
		e.Index = g.index(m.LogIndex + e.Count) // the last entry that is sent
		e.LogTerm = g.term(m.LogTerm)
		if e.Count > 0 {
			e.FirstTerm = g.term(m.Entries[0].Term)
			e.LastTerm = g.term(m.Entries[e.Count-1].Term)
			e.Detail = entryDetail(&m.Entries[e.Count-1])
			t.describeChange(&e, g, m)
		}
	case pb.ReplicateResp:
		e.Kind = trace.Ack
		e.Index = g.index(m.LogIndex)
		e.Last = g.index(m.Hint) // in a rejection, the last index of the follower's log
	case pb.Heartbeat:
		e.Kind = trace.Heartbeat
		e.Commit = g.index(m.Commit)
		if m.Hint != 0 { // Hint is the ID of a read that the heartbeat confirms
			e.Kind = trace.Confirm
			e.ID = uint32(m.Hint)
		}
	case pb.HeartbeatResp:
		e.Kind = trace.HeartbeatAck
		if m.Hint != 0 { // likewise
			e.Kind = trace.ConfirmAck
			e.ID = uint32(m.Hint)
		}
	case pb.Quiesce: // an idle heartbeat, whose reply has no term
		e.Kind = trace.Heartbeat
		e.Commit = g.index(m.Commit)
		if m.Term == 0 {
			e.Kind = trace.HeartbeatAck
		}
	case pb.RequestPreVote, pb.RequestVote: // LogIndex and LogTerm identify the candidate's last entry
		e.Index = g.index(m.LogIndex)
		e.LogTerm = g.term(m.LogTerm)
		e.Other = g.Leader // the leader that this node knows of, if any
		e.Kind = trace.Vote
		if m.Type == pb.RequestPreVote {
			e.Kind = trace.PreVote
		}
	case pb.RequestPreVoteResp:
		e.Kind = trace.PreVoteReply
	case pb.RequestVoteResp:
		e.Kind = trace.VoteReply
		if vote, ok := t.votes.Load(m.ShardID); ok && m.Reject {
			e.Other = t.node(g, vote.(uint64)) // the node that got this node's vote
		}
	case pb.TimeoutNow:
		e.Kind = trace.Transfer
	case pb.InstallSnapshot: // only under the fault `raft hold`; otherwise a snapshot is traced by Chunk
		e.Kind = trace.Snapshot
		e.Index = g.index(m.Snapshot.Index)
	case pb.NoOP: // tells an outdated leader about a newer term
		e.Kind = trace.NewerTerm
	}
	return e
}

var changes = map[pb.ConfigChangeType]string{
	pb.AddNonVoting: trace.Joins,
	pb.AddNode:      trace.Promoted,
	pb.RemoveNode:   trace.Leaves,
}

// describeChange adds to e the uncommitted change of membership in m, if there is one. Raft allows at most one. e.Other becomes
// the node that the change concerns, and e.Last the index of its entry.
func (t *Tracer) describeChange(e *trace.Event, g Group, m *pb.Message) {
	for _, entry := range m.Entries {
		var c pb.ConfigChange
		if entry.Type == pb.ConfigChangeEntry && entry.Index > m.Commit && c.Unmarshal(entry.Cmd) == nil {
			e.Change = changes[c.Type]
			e.Other = t.node(g, c.ReplicaID)
			e.Last = g.index(entry.Index)
		}
	}
}

// entryDetail returns what a trace says about an entry that Raft has made itself, or "" for an ordinary entry.
func entryDetail(e *pb.Entry) string {
	switch {
	case e.Type == pb.ConfigChangeEntry:
		return trace.Membership
	case len(e.Cmd) == 0:
		return trace.NoOp
	}
	return ""
}

// node returns the node of a replica, or nil if that is unknown.
func (t *Tracer) node(g Group, replica uint64) *message.NodeID {
	if n, ok := t.NodeOf(g.Company, replica); ok && replica != 0 {
		return &n
	}
	return nil
}

// Chunk records a snapshot when its first chunk is sent, and when its last chunk arrives.
func (t *Tracer) Chunk(way trace.Way, from, to message.NodeID, c *pb.Chunk) {
	if !t.On() {
		return
	}
	begins := way == trace.Sent && c.ChunkId == 0
	ends := way == trace.Received && c.IsLastChunk()
	if !begins && !ends {
		return
	}

	g := t.Group(c.ShardID)
	t.Record(trace.Event{
		Kind:    trace.Snapshot,
		Way:     way,
		From:    from,
		To:      to,
		Company: g.Company,
		Index:   g.index(c.Index),
		Size:    c.FileSize,
	})
}

// Saving traces an update, which is what Raft has produced in one step: messages to send, and state and entries that are about to
// be saved. before is the Raft state that was saved last, or empty. An update yields up to four events:
//
//	Timeout    an election has begun           recorded at once
//	SyncVote   the term or the vote is new     appended to synced
//	Sync       there are entries to save       appended to synced
//	Commit     the commit index has advanced   recorded at once, unless the update overwrites entries
//
// Saving returns synced, whose events the caller must record when the update is on disk.
func (t *Tracer) Saving(synced []trace.Event, u *pb.Update, before pb.State) []trace.Event {
	if t == nil || !t.On() {
		return synced
	}

	g := t.Group(u.ShardID)
	t.votes.Store(u.ShardID, u.Vote)
	for i := range u.Messages {
		if u.Messages[i].Type == pb.RequestPreVote { // only the election timer starts a pre-vote
			t.Record(trace.Event{Kind: trace.Timeout, Company: g.Company, Term: g.term(u.Term)})
			break
		}
	}

	first := pb.IsEmptyState(before) // the first update of a process repeats what is on disk, so its state is no news
	if !first && (u.Term != before.Term || u.Vote != before.Vote) {
		synced = append(synced, trace.Event{
			Kind:    trace.SyncVote,
			Company: g.Company,
			Term:    g.term(u.Term),
			Other:   t.node(g, u.Vote),
		})
	}

	overwrites := false // the new entries replace the end of the log
	if n := len(u.EntriesToSave); n > 0 {
		last := &u.EntriesToSave[n-1]
		e := trace.Event{
			Kind:      trace.Sync,
			Company:   g.Company,
			Term:      g.term(last.Term),
			Index:     g.index(last.Index),
			Count:     uint64(n),
			FirstTerm: g.term(u.EntriesToSave[0].Term),
			LastTerm:  g.term(last.Term),
		}
		if old := t.LastIndex(u.ShardID); old >= u.EntriesToSave[0].Index {
			e.Last = g.index(old) // the end of the log that is overwritten
			overwrites = true
		}
		synced = append(synced, e)
	}

	if !first && u.Commit > before.Commit {
		e := trace.Event{
			Kind:    trace.Commit,
			Company: g.Company,
			Term:    g.term(u.Term),
			Index:   g.index(u.Commit),
			Count:   u.Commit - before.Commit,
		}
		if overwrites { // if it preceded the sync, the event would seem to commit the entries that are being replaced
			return append(synced, e)
		}
		t.Record(e)
	}
	return synced
}

// maxSingleApplies is the most entries that get an event each if they are applied together. It keeps the replay of a long log from
// filling the recorder.
const maxSingleApplies = 8

// Applying records that an entry with the given index and content is about to be applied. It is number i of n entries that are
// applied together. If n is large, one event covers all of them. The same event is used if the first entry has no messages.
func (t *Tracer) Applying(id message.CompanyID, index uint64, i, n int, b *message.Batch) {
	switch {
	case t == nil || !t.On():
	case n <= maxSingleApplies && len(b.Messages) > 0: // an event for this entry alone
		t.Record(trace.Event{
			Kind:    trace.Apply,
			Company: id,
			Term:    b.Term,
			Index:   index,
			Count:   1,
			Op:      b.Messages[0].Op,
		})
	case i == 0: // one event for all n entries, with the index of the last
		t.Record(trace.Event{Kind: trace.Apply, Company: id, Index: index + uint64(n-1), Count: uint64(n)})
	}
}

// Read records that a leader has read its state for m. how is trace.UnderLease or trace.Confirmed.
func (t *Tracer) Read(id message.CompanyID, term uint64, m *message.Message, how string) {
	if t.On() && !trace.Routine(m.Op) {
		t.Record(trace.Event{
			Kind:    trace.Read,
			Company: id,
			Term:    term,
			From:    m.Source,
			ID:      trace.RequestID(m),
			Op:      m.Op,
			Detail:  how,
		})
	}
}

// Local records an event that involves at most one other node. other may be message.NoNode.
func (t *Tracer) Local(kind trace.Kind, id message.CompanyID, term, index uint64, other message.NodeID) {
	if t == nil || !t.On() {
		return
	}
	e := trace.Event{Kind: kind, Company: id, Term: term, Index: index}
	if other != message.NoNode {
		e.Other = new(other)
	}
	t.Record(e)
}
