package owner

import (
	"github.com/lni/dragonboat/v4/raftio"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// SetReplicaNodes records which nodes a company's replicas are on. If that identifies the node of a leader, it reports the leader.
func (h *Host) SetReplicaNodes(id message.CompanyID, owners []message.Owner) {
	h.mu.Lock()
	for _, o := range owners {
		h.nodes[[2]uint64{uint64(id), o.Replica}] = o.Node
	}
	// If LeaderUpdated has kept a report because the leader's node was unknown, that node may be known now.
	info, resolved := h.unresolvedLeaders[id]
	if resolved { // there is such a report; it is resolved only if its leader now has a node
		_, resolved = h.nodes[[2]uint64{uint64(id), info.LeaderID}]
	}
	if resolved {
		delete(h.unresolvedLeaders, id)
	}
	h.mu.Unlock()

	if resolved {
		h.reportLeader(info)
	}
}

// nodeOf returns the node that a company's replica is on, if that is known.
func (h *Host) nodeOf(id message.CompanyID, replica uint64) (message.NodeID, bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	n, ok := h.nodes[[2]uint64{uint64(id), replica}]
	return n, ok
}

// leaderListener receives Dragonboat's reports of leader changes.
type leaderListener struct{ h *Host }

func (l leaderListener) LeaderUpdated(info raftio.LeaderInfo) {
	h := l.h
	id, _ := splitShard(info.ShardID)
	h.mu.Lock()
	delete(h.unresolvedLeaders, id) // this report replaces any earlier one
	h.mu.Unlock()

	h.rollCalls.noteLeader(replicaKey{info.ShardID, info.ReplicaID}, info.Term, info.LeaderID != 0)
	nodeUnknown := h.reportLeader(info)
	if !nodeUnknown {
		return
	}

	// Keep the report, so that SetReplicaNodes repeats it when the leader's node becomes known. This must follow the call above,
	// which has reported "no leader". Otherwise that call could overwrite the repeated report, and Dragonboat does not report
	// the same leader twice.
	h.mu.Lock()
	h.unresolvedLeaders[id] = info
	h.mu.Unlock()
	h.SetReplicaNodes(id, nil) // the leader's node may have become known meanwhile
}

// reportLeader passes a change of leadership on. If the leader's node is not known yet, it reports no leader and returns true.
func (h *Host) reportLeader(info raftio.LeaderInfo) (unknown bool) {
	if h.disk.failure() != nil { // the node is exiting, and resignOnFailure has ended every leadership
		return false
	}

	id, generation := splitShard(info.ShardID)
	term := globalTerm(generation, info.Term)
	node := message.NoNode
	if info.LeaderID != 0 { // 0 means that there is no leader
		if n, ok := h.nodeOf(id, info.LeaderID); ok {
			node = n
		}
	}

	if r := h.Replica(id); r != nil && r.Replica == info.ReplicaID {
		if info.LeaderID == r.Replica && r.machine.withdrawn() { // it leads only in Raft, until it has resigned
			node = message.NoNode
			info.LeaderID = 0
			wait.Signal(r.unfit)
		}
		mine := info.LeaderID == info.ReplicaID && node != message.NoNode
		r.setLeader(node, term, mine)
	}
	if h.cfg.OnLeader != nil {
		h.cfg.OnLeader(id, term, node)
	}
	return info.LeaderID != 0 && node == message.NoNode
}
