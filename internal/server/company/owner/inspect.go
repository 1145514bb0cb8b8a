package owner

import (
	"fmt"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/server/company/owner/raftpeek"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/message"
)

// maxInspectedBytes limits how much of the log one Inspect reads.
const maxInspectedBytes = 32 << 20

type logReader = dragonboat.ReadonlyLogReader

// readLog calls f with the replica's saved log, unless the replica has not started or the Host is closed.
func (r *Replica) readLog(f func(logReader)) {
	r.host.closeMu.RLock()
	defer r.host.closeMu.RUnlock()
	if log, err := r.host.nh.GetLogReader(r.shard()); err == nil && !r.host.closed {
		f(log)
	}
}

// Inspect returns the replica's Raft state and the entries that q selects. It reads the log, so it may wait for the disk.
func (r *Replica) Inspect(q raftlog.Query, d *message.Directory) raftlog.Replica {
	x := raftlog.Replica{Node: r.host.cfg.Node, Role: raftlog.Unknown, State: raftlog.NotRunning}
	r.readLog(func(log logReader) {
		if s, running := raftpeek.Read(r.host.nh, r.shard()); running {
			x = r.describeState(s)
			r.addObserved(&x)
			r.addEntries(&x, log, q, d)
		}
	})
	return x
}

// addObserved adds what the replica has saved, applied and heard.
func (r *Replica) addObserved(x *raftlog.Replica) {
	now := coalesce.Now()
	index := func(i uint64) uint64 { return globalIndex(r.Generation, i) }
	x.Applied, x.SilentMS = index(r.machine.applied.Load()), time.Since(r.lead.Load().since).Milliseconds()
	x.LeaseMS = max(0, r.leaseRemaining(r.lease.Load()).Milliseconds())
	saved, heard, peers := r.observed.Get()
	if x.Commit = index(saved.Commit); heard != 0 {
		x.SilentMS = (now - heard).Milliseconds()
	}
	roles := map[bool]string{true: raftlog.Leader, false: raftlog.Follower}
	for _, p := range peers {
		if n, ok := r.host.nodeOf(r.ID, p.Replica); ok {
			x.Peers = append(x.Peers, raftlog.Replica{Node: n, Role: roles[p.Leads], Term: globalTerm(r.Generation, p.Term),
				Last: index(p.Last), Commit: index(p.Commit), AgeMS: (now - p.At).Milliseconds()})
		}
	}
}

func (r *Replica) addEntries(x *raftlog.Replica, log logReader, q raftlog.Query, d *message.Directory) {
	first, last := log.GetRange()
	x.First, x.Last = globalIndex(r.Generation, first), globalIndex(r.Generation, last)
	wanted := slices.Clone(q.Indexes)
	for back := range min(uint64(q.Tail), last) {
		wanted = append(wanted, x.Last-back)
	}
	slices.Sort(wanted)
	var entries []pb.Entry
	read := 0
	for _, i := range slices.Backward(slices.Compact(wanted)) {
		if i = raftIndex(r.Generation, i); i < first || i > last || read > maxInspectedBytes {
			continue
		}
		if e, err := log.Entries(i, i+1, 1); err == nil && len(e) == 1 { // it may have been compacted or overwritten since
			read, entries = read+len(e[0].Cmd), append(entries, e[0])
		}
	}
	seen := raftlog.Requests{}
	for _, e := range slices.Backward(entries) {
		x.Entries = append(x.Entries, raftlog.Entry{Index: globalIndex(r.Generation, e.Index), Term: globalTerm(r.Generation, e.Term), Text: r.describe(e, d, seen)})
	}
}

func (r *Replica) describe(e pb.Entry, d *message.Directory, seen raftlog.Requests) string {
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
	return seen.Describe(d, globalIndex(r.Generation, e.Index), b)
}
