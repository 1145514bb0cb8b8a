package owner

import (
	"sync"

	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

// Logs diverge if replicas forget acknowledged entries, as when a data directory is restored from a copy. A leader may then have
// other entries than a follower has committed. Raft does not compare committed entries, so that follower would acknowledge the
// leader's entries without storing them.
//
// To detect this, each replica remembers its newest committed entry, and compares the leader's messages with it. The comparison
// uses only memory, because it runs in the goroutine that reads a connection, which must not wait for the disk.
//
// The replica that has forgotten entries can notice it too, if the leader to which it acknowledged them still leads. That leader's
// heartbeats commit entries beyond the end of the log, at which Dragonboat would panic.

// lastCommitted is the newest entry that a replica knows to be committed.
type lastCommitted struct {
	mu          sync.Mutex
	index, term uint64 // of the entry
	raftTerm    uint64 // the replica's own term, which is at least the one in which the entry was committed
	logEnd      uint64 // the highest index that the log has had since the replica started
	logRead     bool   // the replica has read its log, so logEnd is known
}

// noteLogEnd records that the log reaches the given index.
func (c *lastCommitted) noteLogEnd(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logEnd = max(c.logEnd, index)
	c.logRead = true
}

// hasForgotten reports whether a heartbeat commits an entry that the log lacks. A leader commits only what the replica has
// acknowledged, and the replica acknowledges only what it has saved.
func (c *lastCommitted) hasForgotten(heartbeat *pb.Message) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.logRead && heartbeat.Term >= c.raftTerm && heartbeat.Commit > c.logEnd
}

// note records the replica's own term, raftTerm. It also records the committed entry with the given index and term, if that is
// newer. Zeros change nothing.
func (c *lastCommitted) note(raftTerm, index, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.raftTerm = max(c.raftTerm, raftTerm)
	if index > c.index {
		c.index, c.term = index, term
	}
}

// contradictedBy returns the index of an entry in a leader's message that cannot be in one log with the committed entry, or 0. The
// terms in a log never decrease.
func (c *lastCommitted) contradictedBy(m *pb.Message) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.index == 0 || m.Term < c.raftTerm { // a deposed leader's uncommitted entries may differ
		return 0
	}

	if c.conflictsWith(m.LogIndex, m.LogTerm) { // the entry that precedes those in the message
		return m.LogIndex
	}
	for i := range m.Entries {
		if e := &m.Entries[i]; c.conflictsWith(e.Index, e.Term) {
			return e.Index
		}
	}
	return 0
}

// conflictsWith reports whether a log with both the given entry and the committed one would have a decreasing term. c.mu is held.
func (c *lastCommitted) conflictsWith(index, term uint64) bool {
	tooNew := index <= c.index && term > c.term
	tooOld := index >= c.index && term < c.term
	return tooNew || tooOld
}

// commitObserver is a layer of the log (see logFactory.wrap). It keeps each replica's lastCommitted up to date. Because it sees
// every update, it also serves three purposes that have nothing to do with divergence. It informs the replica's observedState
// (for status reports), its backlog (flow control while it catches up) and, under the fault `raft hold`, its message queue.
type commitObserver struct {
	raftio.ILogDB
	replica func(shard, replica uint64) *Replica
}

// ReadRaftState is called when a replica starts. The log may have no entries after the snapshot, so the snapshot's last entry
// serves as the newest committed one.
func (l commitObserver) ReadRaftState(shard, replica, after uint64) (raftio.RaftState, error) {
	state, err := l.ILogDB.ReadRaftState(shard, replica, after)
	r := l.replica(shard, replica)
	if r != nil {
		r.committed.noteLogEnd(after + state.EntryCount) // also if there is no log yet
	}
	if r != nil && err == nil {
		// The error can be ignored: Dragonboat has just read the same record, and an empty result changes nothing below.
		snapshot, _ := l.GetSnapshot(shard, replica)
		r.observed.Saved(state.State)
		r.machine.backlog.Start(after + state.EntryCount) // the last index of the log
		r.committed.note(state.State.Term, snapshot.Index, snapshot.Term)
	}
	return state, err
}

// SaveRaftState notes the newest committed entry of each update, and saves the updates.
func (l commitObserver) SaveRaftState(updates []pb.Update, worker uint64) error {
	for i := range updates {
		u := &updates[i]
		// The newest committed entry is the last of CommittedEntries, or else the last one that the update's snapshot covers.
		index, term := u.Snapshot.Index, u.Snapshot.Term
		if n := len(u.CommittedEntries); n > 0 {
			last := &u.CommittedEntries[n-1]
			index, term = last.Index, last.Term
		}
		if r := l.replica(u.ShardID, u.ReplicaID); r != nil {
			r.observed.Saved(u.State)
			r.machine.backlog.Saved(u)
			r.committed.note(u.State.Term, index, term)
			r.committed.noteLogEnd(index)
			if n := len(u.EntriesToSave); n > 0 {
				r.committed.noteLogEnd(u.EntriesToSave[n-1].Index)
			}
		}
	}

	if err := l.ILogDB.SaveRaftState(updates, worker); err != nil {
		return err
	}

	// A held replica queues the messages of an update once that is saved. For any other replica, capture does nothing. The
	// committed entries are due only now, so that a slow disk does not make the replica seem stuck.
	for i := range updates {
		if r := l.replica(updates[i].ShardID, updates[i].ReplicaID); r != nil {
			r.capture(updates[i].Messages)
			r.applyWatch.expect(updates[i].CommittedEntries)
		}
	}
	return nil
}

// diverged reports whether the messages show that a local replica or its leader has forgotten entries, and stops the node if so
// (OWNER19). Raft must not get the messages then.
func (h *Host) diverged(incoming []pb.Message) bool {
	for i := range incoming {
		m := &incoming[i]
		r := h.findReplica(m.ShardID, m.To)
		switch {
		case r == nil:
		case m.Type == pb.Replicate:
			if index := r.committed.contradictedBy(m); index != 0 {
				h.exitForGood(divergenceError(r.ID, h.cfg.Node, index, h.cfg.Dir))
			}
		case m.Type == pb.Heartbeat && r.committed.hasForgotten(m):
			// The files need not be barred. The leader has the entries, and its successor will send them.
			if !h.exiting.Swap(true) {
				h.fail(forgottenError(r.ID, h.cfg.Node))
			}
		}
	}
	return h.exiting.Load()
}

// exitForGood ends the node's part in Raft at once. It then bars the node's files from being started again, and stops the node.
// It is called during a delivery, so Close has not begun to wait for the Host's goroutines.
func (h *Host) exitForGood(why error) {
	if h.exiting.Swap(true) {
		return
	}
	h.tasks.Go(func() {
		if err := h.cfg.Starts.Bar(why); err != nil {
			h.cfg.Log.Warn("failed to record that the node must not start from these files again", "error", err)
		}
		h.fail(why)
	})
}

func (h *Host) fail(why error) {
	if h.cfg.Failed != nil {
		h.cfg.Failed(why)
	}
}

func divergenceError(id message.CompanyID, node message.NodeID, index uint64, dir string) error {
	return message.Errorf(message.Corrupt,
		"the log of company %s on node %s contradicts the leader's at entry %d: the other owners have forgotten acknowledged writes, "+
			"probably because one of them was restored from a copy of its files, and this node may have the only copy of those writes; "+
			"keep its data directory, and save the data with `dmalloc snap salvage FILE --data %s`; "+
			"after `snap load FILE`, you can compare it with the cluster's data, and restore it",
		id, node, index, dir)
}

func forgottenError(id message.CompanyID, node message.NodeID) error {
	return message.Errorf(message.Corrupt,
		"the log of company %s on node %s lacks entries that the node has acknowledged, as when its data directory is an older copy; "+
			"the company's leader has them; use the node's newest data directory, or run `revive %[2]s --wipe`",
		id, node)
}
