package raftpeek

import (
	"reflect"
	"sync"

	"github.com/lni/dragonboat/v4"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/observe/raftlog"
)

// roles has the names of Dragonboat's states, in the order of their values. dmalloc has no witnesses.
var roles = []string{
	raftlog.Follower,
	raftlog.Candidate,
	raftlog.PreCandidate,
	raftlog.Leader,
	raftlog.Learner,
	raftlog.Unknown,
}

// State is a replica's Raft state in memory, which may be ahead of its disk. Vote and Leader are replica IDs, or 0.
type State struct {
	Role               string
	Term, Vote, Leader uint64
	Commit, Applied    uint64
	Grants             int                 // the votes or pre-votes of its current campaign, including its own
	Members            map[uint64]Progress // by replica ID, including its own
	Ticks              uint64              // ticks until a leader sends heartbeats, or until any other replica starts an election
	Changing           bool                // a leader has proposed a membership change, and has not applied it
	Busy               bool                // it has input to handle, or output to save, send or apply
}

// Progress is what a leader knows about a member.
type Progress struct {
	Next, Match uint64
	Votes       bool
}

// Read returns the state of a shard's replica. ok is false if that is not running.
func Read(nh *dragonboat.NodeHost, shard uint64) (s State, ok bool) {
	node, ok := nodeOf(nh, shard)
	if !ok {
		return s, false
	}
	s.Applied = machineOf(node).GetLastApplied()

	// peer is Dragonboat's wrapper around the Raft state machine. Both are guarded by raftMu.
	defer lock(node.FieldByName("raftMu"))()
	peer := node.FieldByName("p")
	raft := peer.FieldByName("raft").Elem()
	number := func(name string) uint64 { return raft.FieldByName(name).Uint() }
	s.Role = roles[number("state")]
	s.Term = number("term")
	s.Vote = number("vote")
	s.Leader = number("leaderID")
	s.Commit = raft.FieldByName("log").Elem().FieldByName("committed").Uint()
	s.Changing = raft.FieldByName("pendingConfigChange").Bool()
	for _, granted := range raft.FieldByName("votes").Seq2() {
		if granted.Bool() {
			s.Grants++
		}
	}

	s.Members = map[uint64]Progress{}
	for name, votes := range map[string]bool{"remotes": true, "nonVotings": false} { // Raft's maps of voters and of learners
		for id, pointer := range raft.FieldByName(name).Seq2() {
			remote := pointer.Elem()
			s.Members[id.Uint()] = Progress{
				Next:  remote.FieldByName("next").Uint(),
				Match: remote.FieldByName("match").Uint(),
				Votes: votes,
			}
		}
	}

	elapsed, timeout := number("electionTick"), number("randomizedElectionTimeout")
	if s.Role == raftlog.Leader {
		elapsed, timeout = number("heartbeatTick"), number("heartbeatTimeout")
	}
	s.Ticks = timeout - min(elapsed, timeout-1) // at least 1

	s.Busy = hasInput(node) || s.Applied < s.Commit || hasOutput(peer)
	return s, true
}

// Membership returns the membership that a shard's replica has applied, or nil if that is not running.
func Membership(nh *dragonboat.NodeHost, shard uint64) *dragonboat.Membership {
	node, ok := nodeOf(nh, shard)
	if !ok {
		return nil
	}
	m := machineOf(node).GetMembership()
	removed := map[uint64]struct{}{}
	for id := range m.Removed {
		removed[id] = struct{}{}
	}
	return &dragonboat.Membership{
		ConfigChangeID: m.ConfigChangeId,
		Nodes:          m.Addresses,
		NonVotings:     m.NonVotings,
		Removed:        removed,
	}
}

// DropDelayed discards the messages that a shard's replica has put off for some of Dragonboat's own ticks, and returns their number.
// Dragonboat delays only SnapshotStatus.
func DropDelayed(nh *dragonboat.NodeHost, shard uint64) int {
	node, ok := nodeOf(nh, shard)
	if !ok {
		return 0
	}
	messages := node.FieldByName("mq").Elem()
	defer lock(messages.FieldByName("mu"))()

	delayed := reflect.ValueOf(address(messages.FieldByName("delayed"))).Elem()
	n := delayed.Len()
	delayed.SetZero()
	return n
}

// hasInput reports whether messages or proposals are queued. Raft takes them while it holds raftMu, as the caller does.
func hasInput(node reflect.Value) bool {
	messages := node.FieldByName("mq").Elem()
	proposals := node.FieldByName("incomingProposals").Elem()
	defer lock(messages.FieldByName("mu"))()
	defer lock(proposals.FieldByName("mu"))()

	// idx is the length of a queue. nodrop holds the messages that must not be dropped when the queue is full.
	hasMessages := messages.FieldByName("idx").Uint() > 0 || messages.FieldByName("nodrop").Len() > 0
	hasProposals := proposals.FieldByName("idx").Uint() > 0 || node.FieldByName("configChangeC").Len() > 0
	return hasMessages || hasProposals
}

// hasOutput reports whether Raft has something to save, send or apply. The caller holds raftMu.
func hasOutput(peer reflect.Value) bool {
	type updater interface{ HasUpdate(apply bool) bool }
	return address(peer).(updater).HasUpdate(true)
}

// nodeOf returns Dragonboat's node, which is its term for a running replica.
func nodeOf(nh *dragonboat.NodeHost, shard uint64) (reflect.Value, bool) {
	shards := reflect.ValueOf(nh).Elem().FieldByName("mu").FieldByName("shards")
	node, ok := address(shards).(*sync.Map).Load(shard)
	return reflect.Indirect(reflect.ValueOf(node)), ok
}

// machine is the part of Dragonboat's state machine that has its own locks.
type machine interface {
	GetLastApplied() uint64
	GetMembership() pb.Membership
}

func machineOf(node reflect.Value) machine { return address(node.FieldByName("sm").Elem()).(machine) }

// address returns a pointer to a private field.
func address(field reflect.Value) any {
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface()
}

// lock locks a private sync.Mutex.
func lock(field reflect.Value) (unlock func()) {
	mu := address(field).(*sync.Mutex)
	mu.Lock()
	return mu.Unlock
}
