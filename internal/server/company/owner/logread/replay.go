package logread

import (
	"slices"
	"sort"
	"sync"

	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/server/company/owner/tanlog"
)

// replayBytes is the size of one read of a replay. Dragonboat reads up to 128 times ahead of the state machine.
const replayBytes = 256 << 10

// replayLog serves the replay of a log after a start by reading its files sequentially. A record is one write to a log file, with
// one or more entries. tan is slow at this: for each record it opens the file, reads the record, and also reads and decodes the
// next one, which together cost more than applying the entries.
//
// It serves only entries that were committed before the start, which never change. It leaves all other reads to tan, and also any
// read that fails, so that tan reports the error.
type replayLog struct {
	raftio.ILogDB

	mu      sync.Mutex // guards the map, but not its values
	replays map[replicaKey]*replay
}

// replay is the part of a replica's log that is still to be replayed.
type replay struct {
	mu      sync.Mutex
	reader  tanlog.SequenceReader // reads the records of a file in one pass
	records []tanlog.Record       // the unread ones
	last    uint64                // the last index to serve; 0 until ReadRaftState
	// decoded has the entries of the previous read, because Dragonboat discards the last entry of a read and asks for it again.
	decoded []pb.Entry
}

func newReplayLog(db raftio.ILogDB, records map[tanlog.ReplicaID][]tanlog.Record) *replayLog {
	l := &replayLog{ILogDB: db, replays: map[replicaKey]*replay{}}
	for id, all := range records {
		if len(all) > 0 {
			l.replays[replicaKey{id.Shard, id.Replica}] = &replay{records: all}
		}
	}
	clear(records) // Dragonboat's configuration refers to the map forever
	return l
}

// with calls f with a replica's replay locked, if there is one. It ends the replay if f returns false.
func (l *replayLog) with(key replicaKey, f func(*replay) (more bool)) {
	l.mu.Lock()
	r := l.replays[key]
	l.mu.Unlock()
	if r == nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if !f(r) {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.replays, key)
	}
}

// ReadRaftState is called when a replica starts, and decides whether its replay can be used.
//
// The records come from the log files' indexes. After a crash, the newest file has no index, so its records are unknown here,
// and it may have overwritten some of the known entries. To rule that out, ReadRaftState compares the term of the last entry to
// serve with the term that tan has for it. If they are equal, so are all earlier entries, by Raft's log matching property.
func (l *replayLog) ReadRaftState(shard, replica, snapshot uint64) (raftio.RaftState, error) {
	state, err := l.ILogDB.ReadRaftState(shard, replica, snapshot)
	l.with(replicaKey{shard, replica}, func(r *replay) bool {
		if err != nil || r.last != 0 { // if r.last is set, the replica is starting for the second time
			return false
		}
		r.last = min(state.State.Commit, r.records[len(r.records)-1].Last)
		if r.last <= snapshot { // the snapshot covers everything
			return false
		}

		// Read the entry r.last both ways. Ours is read on a copy of the replay, because read consumes the records.
		ours := (&replay{records: r.records}).read(r.last)
		theirs, _, err := l.ILogDB.IterateEntries(nil, 0, shard, replica, r.last, r.last+1, 0)
		return err == nil && len(ours) > 0 && len(theirs) > 0 && ours[0].Term == theirs[0].Term
	})
	return state, err
}

// IterateEntries appends entries to ents. A size above maxSize tells Dragonboat that more entries follow.
func (l *replayLog) IterateEntries(
	ents []pb.Entry,
	size, shard, replica, low, high, maxSize uint64,
) ([]pb.Entry, uint64, error) {
	had := len(ents)
	if maxSize > 0 { // otherwise Dragonboat only looks up a term
		l.with(replicaKey{shard, replica}, func(r *replay) bool {
			if low > r.last { // the replay is over
				return false
			}
			for _, e := range r.read(low) {
				ents = append(ents, e)
				size += uint64(e.SizeUpperLimit())
				low++
				if size > maxSize || low == high || low > r.last {
					break
				}
			}
			return low <= r.last
		})
	}

	if len(ents) == had { // the replay had nothing, so tan serves the read
		return l.ILogDB.IterateEntries(ents, size, shard, replica, low, high, maxSize)
	}
	if low < high {
		size = max(size, maxSize+1) // tells Dragonboat that more entries follow
	}
	return ents, size, nil
}

// read returns some consecutive entries from low on, or none if it cannot.
func (r *replay) read(low uint64) []pb.Entry {
	if len(r.decoded) > 0 {
		first := r.decoded[0].Index
		if low >= first && low-first < uint64(len(r.decoded)) {
			return r.decoded[low-first:]
		}
	}

	// Skip the records before low. They are never needed again.
	skipped := sort.Search(len(r.records), func(i int) bool { return r.records[i].Last >= low })
	r.records = r.records[skipped:]
	r.decoded = nil
	if len(r.records) == 0 || r.records[0].First > low {
		return nil
	}

	// One read stays within one file.
	batch := r.records[:min(len(r.records), MaxEntries)]
	if end := slices.IndexFunc(batch, func(x tanlog.Record) bool { return x.File != batch[0].File }); end > 0 {
		batch = batch[:end]
	}

	bytes := 0
	_ = r.reader.Read(batch, func(at tanlog.Record, data []byte) bool { // the entries before an error are valid
		var u pb.Update
		if u.Unmarshal(data) != nil {
			return false
		}
		for _, e := range u.EntriesToSave {
			isNext := e.Index == low+uint64(len(r.decoded))
			overwritten := e.Index < at.First || e.Index > at.Last // at covers only the record's entries that are still in the log
			if isNext && !overwritten {
				r.decoded = append(r.decoded, e)
			}
		}
		bytes += len(data)
		return bytes < replayBytes
	})
	return r.decoded
}
