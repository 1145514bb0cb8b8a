package owner

import (
	"sync/atomic"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

// traffic counts the bytes of Raft traffic that this node has sent, by kind.
type traffic struct {
	log      atomic.Uint64 // entries
	resent   atomic.Uint64 // the part of log that had already been sent to the same replica
	snapshot atomic.Uint64
	other    atomic.Uint64 // heartbeats, acknowledgments, votes
}

// Traffic returns the counters of the Raft traffic that this node has sent.
func (h *Host) Traffic() []message.Counter {
	t := h.traffic
	return []message.Counter{
		{Name: "raft_log_bytes_out", Value: t.log.Load()},
		{Name: "raft_log_again_bytes_out", Value: t.resent.Load()},
		{Name: "raft_snapshot_bytes_out", Value: t.snapshot.Load()},
		{Name: "raft_other_bytes_out", Value: t.other.Load()},
	}
}

// sentIndexes maps a shard and a replica ID to the highest log index that was sent to that replica.
type sentIndexes map[[2]uint64]uint64

// count records an outgoing batch whose encoding has size bytes.
func (t *traffic) count(sent sentIndexes, batch []pb.Message, size int) {
	log := 0
	for i := range batch {
		m := &batch[i]
		if len(m.Entries) == 0 {
			continue
		}

		to := [2]uint64{m.ShardID, m.To}
		before := sent[to]
		for j := range m.Entries {
			e := &m.Entries[j]
			log += e.Size()
			if e.Index <= before {
				t.resent.Add(uint64(e.Size()))
			}
		}
		sent[to] = max(before, m.Entries[len(m.Entries)-1].Index)
	}

	t.log.Add(uint64(log))
	t.other.Add(uint64(max(0, size-log)))
}
