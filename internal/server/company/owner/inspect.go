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
	// GetLogReader is safe to call on a closed host.
	if log, err := r.host.nh.GetLogReader(r.shard()); err == nil && !r.host.closed {
		f(log)
	}
}

// Inspect returns the replica's Raft state and the entries that q selects, for the `raft` command. d is used to describe the
// requests in the entries. Inspect reads the log, so it may wait for the disk.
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

// addObserved adds to x the replica's applied and commit indexes, its lease, and what it knows of the other replicas from their
// messages (observed.go).
func (r *Replica) addObserved(x *raftlog.Replica) {
	now := coalesce.Now() // the process's monotonic clock, on which the times in r.observed are taken
	index := func(i uint64) uint64 { return globalIndex(r.Generation, i) }
	x.Applied = index(r.machine.applied.Load())
	// SilentMS is the time since the last change of leader, unless a message from another replica replaces it below.
	x.SilentMS = time.Since(r.lead.Load().since).Milliseconds()
	x.LeaseMS = max(0, r.leaseRemaining(r.lease.Load()).Milliseconds())

	savedState, lastMessageAt, peers := r.observed.Get() // savedState is what Raft last saved: term, vote and commit index
	x.Commit = index(savedState.Commit)
	if lastMessageAt != 0 {
		x.SilentMS = (now - lastMessageAt).Milliseconds()
	}

	for _, p := range peers {
		node, known := r.host.nodeOf(r.ID, p.Replica)
		if !known {
			continue
		}
		role := raftlog.Follower
		if p.Leads {
			role = raftlog.Leader
		}
		x.Peers = append(x.Peers, raftlog.Replica{
			Node:   node,
			Role:   role,
			Term:   globalTerm(r.Generation, p.Term),
			Last:   index(p.Last),
			Commit: index(p.Commit),
			AgeMS:  (now - p.At).Milliseconds(),
		})
	}
}

// addEntries adds the range of the log, and describes the entries that q selects.
func (r *Replica) addEntries(x *raftlog.Replica, log logReader, q raftlog.Query, d *message.Directory) {
	first, last := log.GetRange()
	x.First = globalIndex(r.Generation, first)
	x.Last = globalIndex(r.Generation, last)

	// The query selects the entries with the given global indexes, and the last q.Tail entries.
	wanted := slices.Clone(q.Indexes)
	for back := range min(uint64(q.Tail), last) {
		wanted = append(wanted, x.Last-back)
	}
	slices.Sort(wanted)

	// Read the newest entries first, so that the limit omits the oldest.
	var entries []pb.Entry
	bytesRead := 0
	for _, global := range slices.Backward(slices.Compact(wanted)) {
		i := raftIndex(r.Generation, global)
		if i < first || i > last || bytesRead > maxInspectedBytes {
			continue
		}
		// Read one entry: despite the size limit of 1 byte, Entries returns at least one. It may have been compacted meanwhile.
		if e, err := log.Entries(i, i+1, 1); err == nil && len(e) == 1 {
			bytesRead += len(e[0].Cmd)
			entries = append(entries, e[0])
		}
	}

	seen := raftlog.Requests{} // the requests of earlier entries, so that retries can be recognized
	for _, e := range slices.Backward(entries) {
		x.Entries = append(x.Entries, raftlog.Entry{
			Index: globalIndex(r.Generation, e.Index),
			Term:  globalTerm(r.Generation, e.Term),
			Text:  r.describe(e, d, seen),
		})
	}
}

// membershipChanges says what each kind of membership change does to a replica.
var membershipChanges = map[pb.ConfigChangeType]string{
	pb.AddNode:      " becomes a voter",
	pb.AddNonVoting: " joins as a learner",
	pb.RemoveNode:   " leaves",
}

// describe returns the text that `raft` shows for an entry.
func (r *Replica) describe(e pb.Entry, d *message.Directory, seen raftlog.Requests) string {
	var change pb.ConfigChange
	if e.Type == pb.ConfigChangeEntry && change.Unmarshal(e.Cmd) == nil {
		who := fmt.Sprintf("replica %d", change.ReplicaID)
		if n, ok := r.host.nodeOf(r.ID, change.ReplicaID); ok {
			who = "node " + n.String()
		}
		return "membership: " + who + membershipChanges[change.Type]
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
