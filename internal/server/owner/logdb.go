package owner

import (
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/plugin/tan"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/server/owner/tanlog"
	"dmalloc/internal/sys/coalesce"
)

// logFactory makes tan's logs, without the syncs that Raft does not need, and read in pieces. Its name is that of the
// log itself, for that is what the files say.
type logFactory struct {
	commit   func(dirs ...string) error // completes the syncs that tan has asked for
	onGrid   bool                       // as in Config
	election time.Duration              // the election timeout
}

func (logFactory) Name() string { return tan.Factory.Name() }

func (f logFactory) Create(cfg config.NodeHostConfig, callback config.LogDBCallback, dirs, low []string) (raftio.ILogDB, error) {
	db, err := newRotatingLog(cfg, callback, dirs, low)
	if err != nil {
		return nil, err
	}
	if f.onGrid { // Dragonboat makes its tickers next
		time.Sleep(coalesce.Until(coalesce.Beat))
	}
	return newReadCache(&boundedLog{ILogDB: &stateLog{ILogDB: journaledLog{db, f.commit}, states: map[replicaKey]raftpb.State{}}}, f.election), nil
}

type replicaKey struct{ shard, replica uint64 }

// stateLog repeats a replica's state in every update that is saved.
//
// Raft has to sync entries, term and vote, but not how far it has committed: that is found out again. tan does not sync an update
// in which only the commit index is another than in the last. But Dragonboat leaves the state out of an update that does not
// change it, and tan takes what was left out for term 0: each state after one that was left out, and each left out after one
// that was not, is a change of term to it. Entries that a majority is told of one by one cost two more syncs each, for nothing.
//
// What is repeated is exactly what was saved last: all of a replica's updates pass here, those of one replica one after the other.
type stateLog struct {
	raftio.ILogDB

	mu     sync.Mutex
	states map[replicaKey]raftpb.State
}

func (l *stateLog) SaveRaftState(updates []raftpb.Update, worker uint64) error {
	updates = slices.Clone(updates) // Dragonboat goes on to use its own
	l.mu.Lock()
	for i := range updates {
		u := &updates[i]
		key := replicaKey{u.ShardID, u.ReplicaID}
		if raftpb.IsEmptyState(u.State) {
			u.State = l.states[key]
		} else {
			l.states[key] = u.State
		}
	}
	l.mu.Unlock()
	return l.ILogDB.SaveRaftState(updates, worker)
}

func (l *stateLog) RemoveNodeData(shard, replica uint64) error {
	l.forget(shard, replica)
	return l.ILogDB.RemoveNodeData(shard, replica)
}

func (l *stateLog) ImportSnapshot(s raftpb.Snapshot, replica uint64) error {
	l.forget(s.ShardID, replica)
	return l.ILogDB.ImportSnapshot(s, replica)
}

func (l *stateLog) forget(shard, replica uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.states, replicaKey{shard, replica})
}

// committing completes the syncs of each call that has any before it returns. tan asks for one sync of each replica's log; the
// journal makes one of all.
type journaledLog struct {
	raftio.ILogDB
	commit func(dirs ...string) error
}

func (c journaledLog) commitAfter(err error) error {
	if err != nil {
		return err
	}
	return c.commit()
}

func (c journaledLog) SaveRaftState(updates []raftpb.Update, worker uint64) error {
	if len(updates) == 0 {
		return nil
	}
	if err := c.ILogDB.SaveRaftState(updates, worker); err != nil {
		return err
	}
	dirs := make([]string, len(updates))
	for i := range updates {
		dirs[i] = tanlog.Dir(updates[i].ShardID, updates[i].ReplicaID)
	}
	return c.commit(dirs...) // not those of the other workers, which sync theirs meanwhile
}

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
