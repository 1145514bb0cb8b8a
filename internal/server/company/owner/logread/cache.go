package logread

import (
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"
)

const (
	// cachedTerms is how many terms a replica remembers. Raft keeps asking for a few entries: the last one, the last
	// committed one, and the last one of each follower.
	cachedTerms = 32
	// cachedBytes bounds the entries that a replica caches. It covers the longest uncommitted end of a log.
	cachedBytes = 64 << 20
	// cachedFor is how long entries stay cached after the last slow read.
	cachedFor = time.Minute
	// slowReadShare is the share of the election timeout above which a read is slow: one tenth.
	slowReadShare = 10
)

// readCache is a log that keeps slow reads from blocking elections forever. Dragonboat reads the log in the goroutine that
// also votes and sends heartbeats, and it always reads whole records, which can be several MiB. Two kinds of reads repeat:
//
//   - The term of an entry. After a start, Raft looks up the term of its last entry for every vote, and for every diagnostic
//     message, even one that the logger discards. Terms are always cached.
//   - Entries. A new leader reads the uncommitted end of its log before its first heartbeat, and then whatever a follower
//     lacks. If that takes longer than an election timeout, the others elect a leader who does the same. Entries are cached
//     only once a slow read has been repeated, so replaying a log and reading from a fast disk cost no memory.
type readCache struct {
	raftio.ILogDB
	slow time.Duration // a read that takes this long is slow

	mu       sync.Mutex // guards replicas and what it points to
	replicas map[replicaKey]*cachedReads
}

// cachedReads is what the cache holds for one replica.
type cachedReads struct {
	writes uint64      // counts the writes to the log; a read that overlapped one may be out of date, and is not cached
	terms  []indexTerm // oldest lookup first

	// Caching of entries is off at first. addSlowRead turns it on when a slow read begins at or before lastSlow, and expiry turns it
	// off again.
	lastSlow uint64       // index at which the last slow read began
	expiry   *time.Timer  // not nil while caching is on
	runs     [][]pb.Entry // the consecutive entries that each cached read returned, oldest read first
}

type indexTerm struct{ index, term uint64 }

func newReadCache(db raftio.ILogDB, election time.Duration) *readCache {
	return &readCache{ILogDB: db, slow: election / slowReadShare, replicas: map[replicaKey]*cachedReads{}}
}

// IterateEntries answers from the cache where it can. Dragonboat passes a maxSize of 0 only to look up a term, and may
// then get an entry that has only its index and term. A size above maxSize tells it that more entries follow.
func (c *readCache) IterateEntries(
	ents []pb.Entry,
	size, shard, replica, low, high, maxSize uint64,
) ([]pb.Entry, uint64, error) {
	key := replicaKey{shard, replica}
	had := len(ents) // this call's entries are ents[had:]
	termOnly := maxSize == 0 && high == low+1

	// Try the cache. Note the number of writes, to detect one that overlaps the read below.
	c.mu.Lock()
	r := c.replicas[key]
	if r == nil {
		r = &cachedReads{}
		c.replicas[key] = r
	}
	writes := r.writes
	cached := r.find(low, high, termOnly)
	for _, e := range cached {
		ents = append(ents, e)
		size += uint64(e.SizeUpperLimit())
		if size > maxSize {
			break
		}
	}
	c.mu.Unlock()

	if len(cached) > 0 {
		if uint64(len(ents)-had) < high-low {
			size = max(size, maxSize+1) // tells Dragonboat that more entries follow
		}
		return ents, size, nil
	}

	// Read the log, and cache the result if it is a term or the read was slow.
	begin := time.Now()
	ents, size, err := c.ILogDB.IterateEntries(ents, size, shard, replica, low, high, maxSize)
	slow := time.Since(begin) >= c.slow

	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err != nil || len(ents) == had || r.writes != writes: // nothing to cache, or possibly out of date
	case termOnly:
		r.addTerm(&ents[had])
	case slow:
		c.addSlowRead(r, ents[had:])
	}
	return ents, size, err
}

// find returns the cached entries from low on, up to high at most. With termOnly, an entry that has only its index and term will
// do.
func (r *cachedReads) find(low, high uint64, termOnly bool) []pb.Entry {
	if i := slices.IndexFunc(r.terms, func(t indexTerm) bool { return t.index == low }); i >= 0 && termOnly {
		return []pb.Entry{{Index: low, Term: r.terms[i].term}}
	}
	for _, run := range r.runs {
		first, n := run[0].Index, uint64(len(run))
		if first <= low && low < first+n {
			return run[low-first : min(n, high-first)]
		}
	}
	return nil
}

func (r *cachedReads) addTerm(e *pb.Entry) {
	if len(r.terms) == cachedTerms {
		r.terms = slices.Delete(r.terms, 0, 1)
	}
	r.terms = append(r.terms, indexTerm{e.Index, e.Term})
}

// addSlowRead caches the result of a slow read, if such reads have stopped advancing through the log. c.mu is held.
func (c *readCache) addSlowRead(r *cachedReads, run []pb.Entry) {
	advanced := run[0].Index > r.lastSlow
	r.lastSlow = run[0].Index
	switch {
	case r.expiry != nil: // caching is already on
		r.expiry.Reset(cachedFor)
	case advanced: // a sequential scan, which will not read these entries again
		return
	default: // a read was repeated, so turn caching on
		r.expiry = time.AfterFunc(cachedFor, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			r.dropEntries()
		})
	}

	r.runs = append(r.runs, slices.Clone(run))

	// Drop the oldest runs that exceed cachedBytes.
	var bytes uint64
	for i, run := range slices.Backward(r.runs) {
		bytes += pb.GetEntrySliceSize(run)
		if bytes > cachedBytes {
			r.runs = slices.Delete(r.runs, 0, i+1)
			break
		}
	}
}

// dropEntries empties the cache of entries, and turns it off until a slow read is repeated again. Terms stay cached.
func (r *cachedReads) dropEntries() {
	if r.expiry != nil {
		r.expiry.Stop()
	}
	r.lastSlow = 0
	r.expiry = nil
	r.runs = nil
}

// SaveRaftState forgets the entries that the updates replace.
func (c *readCache) SaveRaftState(updates []pb.Update, worker uint64) error {
	err := c.ILogDB.SaveRaftState(updates, worker)
	for i := range updates {
		u := &updates[i]
		switch {
		case !pb.IsEmptySnapshot(u.Snapshot): // it replaces the whole log
			c.forget(replicaKey{u.ShardID, u.ReplicaID}, 0)
		case len(u.EntriesToSave) > 0:
			c.forget(replicaKey{u.ShardID, u.ReplicaID}, u.EntriesToSave[0].Index)
		}
	}
	return err
}

// forget removes what is cached of a replica's entries from an index on.
func (c *readCache) forget(key replicaKey, from uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.replicas[key]; r != nil {
		r.writes++
		r.terms = slices.DeleteFunc(r.terms, func(t indexTerm) bool { return t.index >= from })
		r.runs = slices.DeleteFunc(r.runs, func(run []pb.Entry) bool { return run[len(run)-1].Index >= from })
	}
}

func (c *readCache) RemoveNodeData(shard, replica uint64) error {
	defer c.drop(replicaKey{shard, replica})
	return c.ILogDB.RemoveNodeData(shard, replica)
}

func (c *readCache) ImportSnapshot(s pb.Snapshot, replica uint64) error {
	defer c.drop(replicaKey{s.ShardID, replica})
	return c.ILogDB.ImportSnapshot(s, replica)
}

// drop removes everything that is cached for a replica.
func (c *readCache) drop(key replicaKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.replicas[key]; r != nil {
		r.dropEntries()
		delete(c.replicas, key)
	}
}

func (c *readCache) Close() error {
	c.mu.Lock()
	for _, r := range c.replicas {
		r.dropEntries()
	}
	c.mu.Unlock()
	return c.ILogDB.Close()
}
