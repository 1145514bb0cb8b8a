package owner

import (
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/plugin/tan"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/cluster/timing"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/server/cluster/latency"
	"dmalloc/internal/server/company/owner/logread"
	"dmalloc/internal/server/company/owner/rafttrace"
	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/sys/coalesce"
)

// logFactory creates the Raft log store. That is tan, Dragonboat's log engine, wrapped in the layers that logFactory.wrap lists.
// The factory reports tan's name as its own, because Dragonboat records the name in its files.
type logFactory struct {
	h       *Host
	records map[tanlog.ReplicaID][]tanlog.Record // where the entries are in the log files, as recoverFiles has found
}

func (logFactory) Name() string { return tan.Factory.Name() }

// Create is called by Dragonboat when it starts. callback, dirs and low are only passed on to tan.
func (f logFactory) Create(
	cfg config.NodeHostConfig,
	callback config.LogDBCallback,
	dirs, low []string,
) (raftio.ILogDB, error) {
	db, err := newRotatingLog(cfg, callback, dirs, low)
	if err != nil {
		return nil, err
	}

	h := f.h
	h.log = db
	// On a slow disk, starting a new log file is not worth its syncs, unless the space is needed.
	db.costly = func() bool { return h.slowDisk() && !h.diskLow() }
	if h.cfg.AlignTimers { // Dragonboat creates its tickers next; aligned with other timers, they cause no wake-ups of their own
		time.Sleep(coalesce.Until(coalesce.Beat))
	}
	return f.wrap(db), nil
}

// wrap assembles the layers of the Raft log. A call from Dragonboat passes through them from top to bottom:
//
//	readCache       logread/cache.go    caches terms, and slow reads that repeat
//	boundedLog      logread/bounded.go  limits the size of each read
//	replayLog       logread/replay.go   reads the files sequentially after a start
//	stateLog        logdb.go            fills in the Raft state of each update, to avoid needless syncs
//	commitObserver  divergence.go       tells a replica what it has saved and what is committed
//	journaledLog    logdb.go            completes the syncs that tan requests, with one write for several logs
//	rotatingLog     rotate.go           runs one tan instance for each replica, and starts a new file at each snapshot
//
// tan then reaches the disk through virtualFS (paths.go) and the file system of diskGuard.wrap (disk.go).
func (f logFactory) wrap(bottom *rotatingLog) raftio.ILogDB {
	h := f.h
	var db raftio.ILogDB = bottom
	db = journaledLog{ILogDB: db, commit: h.disk.commit, await: h.cfg.AwaitDisk, latency: h.cfg.Latency}
	db = commitObserver{ILogDB: db, replica: h.findReplica}
	db = &stateLog{ILogDB: db, tracer: &h.tracer, states: map[replicaKey]raftpb.State{}}
	return logread.Wrap(db, h.cfg.Settings.ElectionTimeout(), f.records) // replayLog, boundedLog and readCache
}

// diskLow reports whether the disk has no space to keep more of the logs than necessary.
func (h *Host) diskLow() bool { return h.cfg.DiskLow != nil && h.cfg.DiskLow() }

func (h *Host) slowDisk() bool { return h.cfg.Latency.Sync() >= timing.SlowSync }

// blockingRaft runs a call in which Dragonboat syncs files while it blocks all replicas. On a slow disk, it reports the call to
// the latency monitor as a write in progress. The monitor extends the election timeouts meanwhile, so the delay causes no
// elections.
func (h *Host) blockingRaft(call func() error) error {
	if h.slowDisk() {
		return h.cfg.Latency.TimeWrite(false, call) // false: the call counts as a sync only if it is slow
	}
	return call()
}

// replicaKey identifies a replica by Dragonboat's IDs.
type replicaKey struct{ shard, replica uint64 }

// stateLog fills in a replica's Raft state in every update that lacks it, to avoid needless syncs.
//
// Raft must sync entries, the term and the vote, but not the commit index, which it can learn again. Accordingly, tan syncs an
// update without entries only if its term or vote differs from that of the previous update. However, Dragonboat omits the state
// (term, vote and commit index) from an update that does not change it, and tan treats an omitted state as term 0. Each switch
// between an omitted and a present state then looks like a new term. When entries are replicated one at a time, that costs two
// extra syncs for each.
//
// The state that is filled in is exactly the last one saved, because all updates of a replica pass through here, one at a time.
type stateLog struct {
	raftio.ILogDB
	tracer *rafttrace.Tracer // may be nil

	mu     sync.Mutex
	states map[replicaKey]raftpb.State // the last state that each replica has saved
}

func (l *stateLog) SaveRaftState(updates []raftpb.Update, worker uint64) error {
	updates = slices.Clone(updates) // Dragonboat keeps using its slice
	var synced []trace.Event        // trace events, which are recorded once the updates have been saved

	l.mu.Lock()
	for i := range updates {
		u := &updates[i]
		key := replicaKey{u.ShardID, u.ReplicaID}
		before := l.states[key]
		if raftpb.IsEmptyState(u.State) {
			u.State = before
		} else {
			l.states[key] = u.State
		}
		synced = l.tracer.Saving(synced, u, before)
	}
	l.mu.Unlock()

	if err := l.ILogDB.SaveRaftState(updates, worker); err != nil {
		return err
	}
	for _, e := range synced {
		l.tracer.Record(e)
	}
	return nil
}

func (l *stateLog) RemoveNodeData(shard, replica uint64) error {
	l.forget(shard, replica)
	return l.ILogDB.RemoveNodeData(shard, replica)
}

func (l *stateLog) ImportSnapshot(s raftpb.Snapshot, replica uint64) error {
	l.forget(s.ShardID, replica)
	return l.ILogDB.ImportSnapshot(s, replica)
}

// forget discards the saved state of a replica whose log is deleted or replaced.
func (l *stateLog) forget(shard, replica uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.states, replicaKey{shard, replica})
}

// journaledLog makes a call durable before it returns. With a journal, tan's sync of a replica's log is only noted as a request.
// This layer then calls commit, which completes the requests of several logs with one sync of the journal.
type journaledLog struct {
	raftio.ILogDB
	commit  func(dirs ...string) error // diskGuard.commit: completes the syncs of the logs in dirs, or without dirs of all logs
	await   func()                     // the test hook Config.AwaitDisk; may be nil
	latency *latency.Monitor
}

// commitAfter completes the syncs of all logs, unless err, the result of the call that requested them, is not nil.
func (c journaledLog) commitAfter(err error) error {
	if err != nil {
		return err
	}
	return c.commit()
}

// SaveRaftState saves and syncs the updates, and reports the time to the latency monitor. An update with entries always syncs.
func (c journaledLog) SaveRaftState(updates []raftpb.Update, worker uint64) error {
	if len(updates) == 0 {
		return nil
	}
	withEntries := slices.ContainsFunc(updates, hasEntries) // tells TimeWrite that the call is certain to sync
	return c.latency.TimeWrite(withEntries, func() error { return c.save(updates, worker) })
}

func (c journaledLog) save(updates []raftpb.Update, worker uint64) error {
	if err := c.ILogDB.SaveRaftState(syncMembership(updates), worker); err != nil {
		return err
	}
	if c.await != nil && slices.ContainsFunc(updates, hasEntries) {
		c.await()
	}

	dirs := make([]string, len(updates))
	for i := range updates {
		dirs[i] = tanlog.Dir(updates[i].ShardID, updates[i].ReplicaID)
	}
	return c.commit(dirs...) // only these logs: Dragonboat's other workers sync theirs concurrently
}

// syncMembership makes tan sync a commit index that covers a membership change. A replica that forgot that index in a power
// failure would return to the old membership, whose majority may be gone for good.
//
// tan syncs updates with entries anyway. For any other update that commits a membership change, syncMembership appends an update
// without a state. tan takes that for a change to term 0, and syncs. This is the very behavior that stateLog avoids, and it
// works here because this layer is below stateLog.
func syncMembership(updates []raftpb.Update) []raftpb.Update {
	for i := range updates {
		u := &updates[i]
		if !hasEntries(*u) && slices.ContainsFunc(u.CommittedEntries, isConfigChange) {
			// Clip makes append copy, because the slice is the caller's. The loop does not visit the appended updates.
			updates = append(slices.Clip(updates), raftpb.Update{ShardID: u.ShardID, ReplicaID: u.ReplicaID})
		}
	}
	return updates
}

func isConfigChange(e raftpb.Entry) bool { return e.Type == raftpb.ConfigChangeEntry }

func (c journaledLog) SaveSnapshots(updates []raftpb.Update) error {
	return c.commitAfter(c.ILogDB.SaveSnapshots(updates))
}

func (c journaledLog) RemoveEntriesTo(shard, replica, index uint64) error {
	return c.commitAfter(c.ILogDB.RemoveEntriesTo(shard, replica, index))
}

func (c journaledLog) RemoveNodeData(shard, replica uint64) error {
	return c.commitAfter(c.ILogDB.RemoveNodeData(shard, replica))
}

func (c journaledLog) ImportSnapshot(s raftpb.Snapshot, replica uint64) error {
	return c.commitAfter(c.ILogDB.ImportSnapshot(s, replica))
}
