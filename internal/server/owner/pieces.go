package owner

import (
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/sys/coalesce"
)

// What is read from the log at once is bounded. Dragonboat reads up to 64 MiB for a replica that is behind, in the
// goroutine that also sends its leader's heartbeats, and sends them as one message: the followers took the leader for
// dead meanwhile, elected another one, which did the same, and so on until the replica had caught up. And as long as it
// had not answered, it was sent the same again with each heartbeat.
const (
	maxReadBytes   = 4 << 20 // but for an entry that is larger alone
	maxReadEntries = 256     // each is looked up by itself, which takes about a tenth of a millisecond
)

// While clients write, every commit makes the leader read another piece for a follower that has restarted, and the next
// write waits for it. So a log that has just been appended to is read in smaller pieces.
const (
	maxBusyReadEntries = 24
	busyFor            = 50 * time.Millisecond // after an append
)

// pieces is a log of which no more than a piece is read at once.
type boundedLog struct {
	raftio.ILogDB
	busyUntil [256]atomic.Int64 // coalesce.Now, by the shard's lowest byte; a collision only makes pieces smaller
}

func (p *boundedLog) SaveRaftState(updates []pb.Update, worker uint64) error {
	err := p.ILogDB.SaveRaftState(updates, worker)
	for i := range updates {
		if u := &updates[i]; len(u.EntriesToSave) > 0 {
			p.busyUntil[byte(u.ShardID)].Store(int64(coalesce.Now() + busyFor))
		}
	}
	return err
}

// IterateEntries appends entries to ents. A size above maxSize tells Dragonboat that there are more; it then leaves out
// the last one of them, if it is not the only one.
func (p *boundedLog) IterateEntries(ents []pb.Entry, size, shard, replica, low, high, maxSize uint64) ([]pb.Entry, uint64, error) {
	if maxSize == 0 { // one entry
		return p.ILogDB.IterateEntries(ents, size, shard, replica, low, high, maxSize)
	}
	count := uint64(maxReadEntries)
	if int64(coalesce.Now()) < p.busyUntil[byte(shard)].Load() {
		count = maxBusyReadEntries
	}
	limit, end := min(maxSize, maxReadBytes), min(high, low+count)
	had := uint64(len(ents))
	ents, size, err := p.ILogDB.IterateEntries(ents, size, shard, replica, low, end, limit)
	if err == nil && (size > limit || end < high && uint64(len(ents))-had == end-low) {
		size = max(size, maxSize+1)
	}
	return ents, size, err
}
