package logread

import (
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/sys/coalesce"
)

// Each read from the log is bounded. For a lagging follower, Dragonboat would read up to 64 MiB and send it as one message, in
// the goroutine that also sends the leader's heartbeats. The other followers would time out and elect a new leader, which would
// do the same, until the follower had caught up. The leader would also resend the message with every heartbeat until the follower
// replied.
const (
	MaxBytes   = 4 << 20 // a single entry may exceed this
	MaxEntries = 256     // each entry is looked up separately, which takes about 0.1 ms
)

// A busy log has lower limits. While clients write, every commit makes the leader read more entries for a lagging follower, and
// the next write waits for that read. A log therefore counts as busy for busyFor after an append.
//
// It also counts as busy after a read, for twice as long as the read took. Each reply to a heartbeat causes a read, so large,
// slow reads would otherwise follow each other without a pause.
const (
	maxBusyReadBytes   = 256 << 10
	maxBusyReadEntries = 24
	busyFor            = 50 * time.Millisecond // after an append
)

// boundedLog is a log that limits how much one call to IterateEntries reads.
type boundedLog struct {
	raftio.ILogDB
	// busyUntil holds the time, by coalesce.Now, until which each log is busy. The index is the lowest byte of the shard ID. If
	// two shards share one, their reads only get smaller.
	busyUntil [256]atomic.Int64
}

// SaveRaftState saves the updates, and marks the logs that got entries as busy.
func (p *boundedLog) SaveRaftState(updates []pb.Update, worker uint64) error {
	err := p.ILogDB.SaveRaftState(updates, worker)
	for i := range updates {
		if u := &updates[i]; len(u.EntriesToSave) > 0 {
			p.busyUntil[byte(u.ShardID)].Store(int64(coalesce.Now() + busyFor))
		}
	}
	return err
}

// IterateEntries appends entries to ents. A size above maxSize tells Dragonboat that more entries follow. Dragonboat then
// discards the last returned entry, unless it is the only one.
func (p *boundedLog) IterateEntries(
	ents []pb.Entry,
	size, shard, replica, low, high, maxSize uint64,
) ([]pb.Entry, uint64, error) {
	if maxSize == 0 { // Dragonboat only looks up the term of one entry
		return p.ILogDB.IterateEntries(ents, size, shard, replica, low, high, maxSize)
	}

	begin := coalesce.Now()
	busyUntil := &p.busyUntil[byte(shard)]
	count, bytes := uint64(MaxEntries), uint64(MaxBytes)
	if int64(begin) < busyUntil.Load() {
		count, bytes = maxBusyReadEntries, maxBusyReadBytes
	}
	limit := min(maxSize, bytes)
	end := min(high, low+count)

	had := uint64(len(ents))
	ents, size, err := p.ILogDB.IterateEntries(ents, size, shard, replica, low, end, limit)
	now := coalesce.Now()
	took := now - begin
	busyUntil.Store(max(busyUntil.Load(), int64(now+2*took))) // the log stays busy for twice as long as this read took

	hitByteLimit := size > limit
	hitEntryLimit := end < high && uint64(len(ents))-had == end-low
	if err == nil && (hitByteLimit || hitEntryLimit) {
		size = max(size, maxSize+1) // tells Dragonboat that more entries follow
	}
	return ents, size, err
}
