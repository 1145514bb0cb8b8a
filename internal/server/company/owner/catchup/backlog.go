package catchup

import (
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"
)

const (
	// windowBytes is the size of a window: the bytes of entries that a replica accepts before it must have applied those of the
	// previous window. It thus holds at most two windows, which is below Dragonboat's limit for unapplied entries.
	windowBytes = 16 << 20
	// stallTime is how long a replica may apply nothing before it gets a new window anyway. The index that it waits for may
	// belong to an entry that the state machine never sees, or to one that the leader has yet to overwrite.
	stallTime = time.Second
)

// Backlog is flow control for a follower that is catching up.
//
// Dragonboat keeps entries in memory until they are applied. If any follower has too many, the leader refuses all proposals for
// several seconds. That is right for a follower that is a little slower than the others, but one that is gigabytes behind would
// stop the company's writes until it had caught up. Such a follower therefore accepts entries only as fast as it applies them.
type Backlog struct {
	target atomic.Uint64 // the replica is catching up until it has applied this index
	saved  atomic.Uint64 // the last index in its log
	// Loading is set while the replica loads a snapshot, and so applies nothing.
	Loading atomic.Bool

	mu      sync.Mutex
	bytes   int       // accepted in this window
	mark    uint64    // the next window begins when this index has been applied
	applied uint64    // at the last call of Admit
	moved   time.Time // when applied last changed, or the window began
}

// Start records the last index of the log that the replica starts with.
func (b *Backlog) Start(last uint64) {
	b.saved.Store(last)
	b.target.Store(last)
}

// Saved records an update of the replica's log. A snapshot in it comes from the leader, so the replica is behind until it has
// loaded that.
func (b *Backlog) Saved(u *pb.Update) {
	if n := len(u.EntriesToSave); n > 0 {
		b.saved.Store(u.EntriesToSave[n-1].Index)
	} else if u.Snapshot.Index > 0 {
		b.saved.Store(u.Snapshot.Index)
		b.target.Store(max(b.target.Load(), u.Snapshot.Index))
	}
}

// Left returns the number of entries that the replica must apply to catch up.
func (b *Backlog) Left(applied uint64) uint64 { return max(b.target.Load(), applied) - applied }

// Admit removes the entries from a leader's message if the replica's window is full. What remains is a valid message, and the
// leader sends the entries again after its next heartbeat. applied is the replica's applied index.
func (b *Backlog) Admit(m *pb.Message, applied uint64) {
	if len(m.Entries) == 0 {
		return
	}
	// A follower that keeps up gets entries before they are committed. If these are older than the commit index, it is behind.
	if m.Entries[len(m.Entries)-1].Index < m.Commit {
		b.target.Store(m.Commit)
	}
	if b.Left(applied) == 0 { // a follower that keeps up has no limit
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	if applied != b.applied || b.Loading.Load() { // loading a snapshot also counts as progress
		b.applied = applied
		b.moved = now
	}
	windowApplied := applied >= b.mark
	stalled := now.Sub(b.moved) >= stallTime
	if windowApplied || stalled { // begin a new window
		b.bytes = 0
		b.mark = min(b.saved.Load(), m.Commit) // the last entry that is both saved and committed
		b.moved = now
	}

	if b.bytes >= windowBytes {
		m.Entries = nil
	}
	b.bytes += int(pb.GetEntrySliceSize(m.Entries))
}
