package owner

import (
	"fmt"
	"slices"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/message"
)

// maxInspectedBytes limits how much of the log one Inspect reads.
const maxInspectedBytes = 32 << 20

// Inspect returns the replica's Raft state and the entries that q selects. It reads the log, so it may wait for the disk. The role is
// either leader or follower.
func (r *Replica) Inspect(q raftlog.Query, d *message.Directory) raftlog.Replica {
	l, now := r.lead.Load(), coalesce.Now()
	index := func(i uint64) uint64 { return globalIndex(r.Generation, i) }
	roles := map[bool]string{true: raftlog.Leader, false: raftlog.Follower}
	x := raftlog.Replica{Node: r.host.cfg.Node, Role: roles[l.mine], Applied: index(r.machine.applied.Load()),
		SilentMS: time.Since(l.since).Milliseconds(), LeaseMS: max(0, r.leaseRemaining(r.lease.Load()).Milliseconds())}
	if l.known {
		x.Leader = new(l.node)
	}
	saved, heard, peers := r.observed.Get()
	x.Term, x.Commit = max(l.term, globalTerm(r.Generation, saved.Term)), index(saved.Commit)
	if n, ok := r.host.nodeOf(r.ID, saved.Vote); ok && raftTerm(x.Term) == saved.Term {
		x.Vote = &n
	}
	if heard != 0 {
		x.SilentMS = (now - heard).Milliseconds()
	}
	for _, p := range peers {
		if n, ok := r.host.nodeOf(r.ID, p.Replica); ok {
			x.Peers = append(x.Peers, raftlog.Replica{Node: n, Role: roles[p.Leads], Term: globalTerm(r.Generation, p.Term),
				Last: index(p.Last), Commit: index(p.Commit), AgeMS: (now - p.At).Milliseconds()})
		}
	}

	r.host.closeMu.RLock()
	defer r.host.closeMu.RUnlock()
	log, err := r.host.nh.GetLogReader(r.shard())
	if err != nil || r.host.closed {
		return raftlog.Replica{Node: x.Node, Role: raftlog.Unknown, State: raftlog.NotRunning}
	}
	first, last := log.GetRange()
	x.First, x.Last = index(first), index(last)
	wanted := slices.Clone(q.Indexes)
	for back := range min(uint64(q.Tail), last) {
		wanted = append(wanted, x.Last-back)
	}
	slices.Sort(wanted)
	read := 0
	for _, i := range slices.Backward(slices.Compact(wanted)) {
		if i = raftIndex(r.Generation, i); i < first || i > last || read > maxInspectedBytes {
			continue
		}
		if e, err := log.Entries(i, i+1, 1); err == nil && len(e) == 1 { // it may have been compacted or overwritten since
			read += len(e[0].Cmd)
			x.Entries = append(x.Entries, raftlog.Entry{Index: index(i), Term: globalTerm(r.Generation, e[0].Term), Text: r.describe(e[0], d)})
		}
	}
	slices.Reverse(x.Entries)
	return x
}

func (r *Replica) describe(e pb.Entry, d *message.Directory) string {
	var change pb.ConfigChange
	if e.Type == pb.ConfigChangeEntry && change.Unmarshal(e.Cmd) == nil {
		who := fmt.Sprintf("replica %d", change.ReplicaID)
		if n, ok := r.host.nodeOf(r.ID, change.ReplicaID); ok {
			who = "node " + n.String()
		}
		return "membership: " + who + map[pb.ConfigChangeType]string{pb.AddNode: " becomes a voter", pb.AddNonVoting: " joins as a learner", pb.RemoveNode: " leaves"}[change.Type]
	}
	if len(command(e)) == 0 {
		return "no-op of the new leader"
	}
	b, err := message.DecodeBatch(command(e))
	if err != nil {
		return "an entry that this version cannot read"
	}
	return raftlog.Describe(d, b)
}
