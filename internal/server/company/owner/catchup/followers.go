package catchup

import (
	"sync"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"
)

// Followers is a leader's record of the followers that are catching up. A follower is added when it rejects entries or is sent a
// snapshot. It is removed when it has all entries that the leader has applied, or stops making progress. The zero value is ready
// to use, and it is safe for concurrent use.
type Followers struct {
	mu        sync.Mutex
	byReplica map[uint64]follower
}

type follower struct {
	last  uint64    // it needs the entries after this index
	moved time.Time // its last progress
}

// advance records that a follower has made progress, and has the entries up to last. f.mu is held.
func (f *Followers) advance(replica, last uint64) {
	if f.byReplica == nil {
		f.byReplica = map[uint64]follower{}
	}
	f.byReplica[replica] = follower{last, time.Now()}
}

// Sending records a chunk of a snapshot. It shows progress, because the previous chunk must have been acknowledged.
func (f *Followers) Sending(chunk *pb.Chunk) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance(chunk.ReplicaID, chunk.Index)
}

// Responded records a follower's ReplicateResp. applied is the leader's applied index.
func (f *Followers) Responded(m *pb.Message, applied uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	x, known := f.byReplica[m.From]
	switch {
	case m.Reject && !known:
		f.advance(m.From, m.Hint) // in a rejection, Hint is the last index of the follower's log
	case m.Reject || !known: // no progress, or a follower that keeps up
	case m.LogIndex >= applied: // LogIndex is the last entry that the follower has acknowledged
		delete(f.byReplica, m.From)
	case m.LogIndex > x.last:
		f.advance(m.From, m.LogIndex)
	}
}

// Lag returns how many of the entries up to applied the slowest follower still needs. It forgets the followers that have made no
// progress for longer than patience.
func (f *Followers) Lag(applied uint64, patience time.Duration) (entries uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for replica, x := range f.byReplica {
		if time.Since(x.moved) > patience {
			delete(f.byReplica, replica)
		} else if x.last < applied {
			entries = max(entries, applied-x.last)
		}
	}
	return entries
}
