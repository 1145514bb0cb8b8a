package owner

import (
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

// progress remembers enough of a replica's history to name an entry that it applied at least message.MaxLag ago, and at most about
// twice as long ago. Comparing that entry with the other replicas' applied indexes measures their lag in time.
type progress [3]struct { // the newest first
	index uint64
	at    time.Time
}

// add records that an entry was applied.
func (p *progress) add(index uint64, now time.Time) {
	if now.Sub(p[1].at) >= message.MaxLag {
		p[1], p[2] = p[0], p[1]
	}
	p[0].index, p[0].at = index, now
}

// earlier returns the newest remembered entry that is older than message.MaxLag, or 0.
func (p *progress) earlier(now time.Time) uint64 {
	for _, x := range p {
		if now.Sub(x.at) >= message.MaxLag {
			return x.index
		}
	}
	return 0
}

// diverged reports whether these or earlier messages contradict an entry that a local replica has applied, and stops the node if so
// (OWNER19). That happens if other replicas forgot acknowledged entries, as when a data directory is restored from a copy. Raft
// must not get the messages: it does not compare committed entries, so it would acknowledge the leader's without storing them.
func (h *Host) diverged(incoming []pb.Message) bool {
	for i := range incoming {
		m := &incoming[i]
		if m.Type != pb.Replicate && m.Type != pb.Heartbeat {
			continue
		}
		r := h.findReplica(m.ShardID, m.To)
		if r == nil {
			continue
		}
		if index := r.contradictedBy(m); index != 0 && !h.contradicted.Swap(true) && h.cfg.Failed != nil {
			h.cfg.Failed(message.Errorf(message.Corrupt, "the log of company %s on node %s contradicts the leader's at entry %d, probably because another node was restored from a copy of its files; "+
				"the cluster has lost the writes that only this node has; keep a copy of its data directory if you need them, and run `revive %[2]s --wipe`", r.ID, h.cfg.Node, index))
		}
	}
	return h.contradicted.Load()
}

// contradictedBy returns the index of an applied entry for which a leader's message has another term, or 0. Once the logs have
// matched at the applied index, they match for the rest of that leader's term, so it rarely reads the log.
func (r *Replica) contradictedBy(m *pb.Message) uint64 {
	newest := r.newestTerm.Load()
	for m.Term > newest && !r.newestTerm.CompareAndSwap(newest, m.Term) {
		newest = r.newestTerm.Load()
	}
	applied := r.machine.applied.Load()
	if m.Type != pb.Replicate || m.Term == r.matchedTerm.Load() || m.LogIndex > applied {
		return 0
	}
	index, term := m.LogIndex, m.LogTerm
	if n := min(applied-index, uint64(len(m.Entries))); n > 0 {
		index, term = index+n, m.Entries[n-1].Term
	}
	log, err := r.host.nh.GetLogReader(m.ShardID)
	if err != nil {
		return 0
	}
	// A deposed leader's uncommitted entries may differ. The terms are read after the applied index, so that they are at least
	// the term in which that entry was committed.
	if state, _ := log.NodeState(); m.Term < max(state.Term, r.newestTerm.Load()) {
		return 0
	}
	switch own, err := log.Term(index); {
	case err != nil || own == 0: // compacted
	case own != term:
		return index
	case index == applied:
		r.matchedTerm.Store(m.Term)
	}
	return 0
}
