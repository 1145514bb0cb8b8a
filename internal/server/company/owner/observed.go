package owner

import (
	"sync"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/election"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/message"
)

// This file records what a replica saves and receives: its commit index on disk, the progress of the other replicas, and the cause
// of each election. Nothing here affects Raft. Package raftstate reports it.
//
// Times are readings of coalesce.Now, a monotonic clock that returns a Duration.

// observedState is what has been observed of one replica. The zero value is ready to use, and it is safe for concurrent use.
type observedState struct {
	mu            sync.Mutex
	saved         pb.State                 // the term, vote and commit index that Raft last saved
	heard         time.Duration            // when a leader or follower last sent it a message, by coalesce.Now; 0 if never
	peers         map[uint64]*observedPeer // by replica ID
	transferCause string                   // the cause of the leadership transfer that the replica expects
}

// observedPeer is what another replica's messages have shown. Its numbers are Raft's own, without a generation.
type observedPeer struct {
	Replica            uint64
	At                 time.Duration // the time of its last message
	Term, Last, Commit uint64        // its term, the last index of its log, and its commit index
	Leads              bool          // it is the leader in Term
	// earlierTerm is the peer's term before Term, and earlierAt is the time of its last message in that term. LastHeard needs
	// them, because Dragonboat reports the end of a term only after the first messages of the next term have arrived.
	earlierTerm uint64
	earlierAt   time.Duration
}

// Saved notes the state that Raft has written to its log, or has read from it.
func (s *observedState) Saved(state pb.State) {
	if !pb.IsEmptyState(state) {
		s.mu.Lock()
		s.saved = state
		s.mu.Unlock()
	}
}

// ExpectTransfer notes the cause of a leadership transfer from or to the replica.
func (s *observedState) ExpectTransfer(cause string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.transferCause = cause
}

// Received notes a message between a leader and a follower, and ignores others.
func (s *observedState) Received(m *pb.Message) {
	var leads bool
	switch m.Type {
	case pb.Replicate, pb.Heartbeat:
		leads = true
	case pb.Quiesce: // an idle heartbeat from the leader has a term, but a follower's reply has none
		leads = m.Term != 0
	case pb.ReplicateResp, pb.HeartbeatResp: // from a follower
	default:
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	// A newer term starts a new record of the peer.
	p := s.peers[m.From]
	if p == nil || m.Term > p.Term {
		if s.peers == nil {
			s.peers = map[uint64]*observedPeer{}
		}
		next := &observedPeer{Replica: m.From, Term: m.Term, Leads: leads}
		if p != nil {
			next.earlierTerm, next.earlierAt = p.Term, p.At
		}
		s.peers[m.From] = next
		p = next
	}

	s.heard = coalesce.Now()
	p.At = s.heard
	if m.Term == p.Term && !m.Reject {
		// A leader's entries follow LogIndex. A follower's reply has no entries, and LogIndex is the last index that it has.
		p.Last = max(p.Last, m.LogIndex+uint64(len(m.Entries)))
		p.Commit = max(p.Commit, m.Commit)
	}
}

// Get returns the saved state, the time of the last message from a leader or follower (0 if there was none), and the peers.
func (s *observedState) Get() (saved pb.State, heard time.Duration, peers []observedPeer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.peers {
		if p.Term != 0 { // a peer that has only answered idle heartbeats has shown no term
			peers = append(peers, *p)
		}
	}
	return s.saved, s.heard, peers
}

// LastHeard returns when each other replica last sent this one a message in the given global term. A leader hears from its
// followers, and a follower from its leader. The times are those of coalesce.Now.
func (r *Replica) LastHeard(term uint64) (byReplica map[uint64]time.Duration) {
	byReplica = map[uint64]time.Duration{}
	_, _, peers := r.observed.Get()
	for _, p := range peers {
		switch term {
		case globalTerm(r.Generation, p.Term):
			byReplica[p.Replica] = p.At
		case globalTerm(r.Generation, p.earlierTerm):
			byReplica[p.Replica] = p.earlierAt
		}
	}
	return byReplica
}

// Ballot returns the election history's record of the vote in m. For a vote request, it adds the cause of the election, as far
// as this replica knows it. sent says whether this replica sent m, and handingOver whether it is giving up its leadership.
func (s *observedState) Ballot(vote message.Vote, m *pb.Message, sent, handingOver bool) election.Ballot {
	b := election.Ballot{Vote: vote}
	s.mu.Lock()
	defer s.mu.Unlock()
	if vote.For != vote.By { // a reply; a request is the candidate's vote for itself
		return b
	}

	b.Own = sent
	switch {
	case m.Type == pb.RequestVote && isFromTransferTarget(m):
		b.Cause = election.Transfer
		involved := sent || handingOver // only the old and the new leader were told the cause
		if involved && s.transferCause != "" {
			b.Cause = s.transferCause
			s.transferCause = ""
		}
	case s.heard == 0: // it has never heard from another replica
		b.Cause = election.Start
	default:
		b.Cause = election.Timeout
		b.SilentMS = (coalesce.Now() - s.heard).Milliseconds()
	}
	return b
}
