package owner

import (
	"sync"
	"time"

	"dmalloc/message"
)

// pooledEntrySize is the capacity of a pooled buffer. Only an entry with a single oversized message needs more.
const pooledEntrySize = message.MaxBatch + 64<<10

// entryPool holds buffers for large entries. A buffer is in use from encoding until Dragonboat has copied the entry.
var entryPool sync.Pool

// newEntryBuffer returns an empty buffer with a capacity of at least size.
func newEntryBuffer(size int) []byte {
	if size < minZeroCopyBytes {
		return make([]byte, 0, size)
	}
	if b, ok := entryPool.Get().(*[]byte); ok && cap(*b) >= size {
		return (*b)[:0]
	}
	return make([]byte, 0, max(size, pooledEntrySize))
}

// releaseEntryBuffer returns a buffer to the pool, if it has the pool's size.
func releaseEntryBuffer(entry []byte) {
	if cap(entry) == pooledEntrySize {
		entryPool.Put(&entry)
	}
}

// entryFormat returns the data format to record in an entry. That is the cluster's, unless the entry raises it. A program that lacks
// the new format then stops at this entry (OWNER7), instead of refusing a raise that the other owners have applied.
func (r *Replica) entryFormat(batch []request) int {
	format := r.host.cfg.Format()
	for _, q := range batch {
		if q.m.Op == message.UPGRADE {
			format = max(format, int(min(q.m.Value, message.LatestFormat)))
		}
	}
	return format
}

// encodeEntry encodes requests as the command of a Raft entry with the header b. It omits the fields and flags that matter only
// in transit. versionFloor is Directory.VersionFloor, an upper bound on the key versions of dropped tables.
func encodeEntry(b *message.Batch, batch []request, versionFloor uint64) ([]byte, error) {
	size := 64 // an estimate, which only sizes the buffer
	for _, q := range batch {
		size += 96 + len(q.m.Data) + len(q.m.Blocks)*40 + len(q.m.NameChecks)*message.NameCheckSize
	}

	buf := b.AppendHead(newEntryBuffer(size), len(batch))
	for _, q := range batch {
		// Clear the routing fields in a copy of the message, and keep only the flags that affect how it is applied.
		m := *q.m
		m.Source = message.NoNode
		m.Target = message.NoNode
		m.Epoch = 0
		m.Path = nil
		m.Flags &= message.PartOf | message.Exclusive | message.WriteBack | message.Receipt

		switch m.Op {
		case message.LEASE: // a lease on pages is granted by this leader, in its current term
			m.Term = b.Term
		case message.CHANGE, message.PREPARE, message.BATCH, message.PAGEOUT:
			// In the log, Epoch carries the version floor, so that new keys get higher versions than those of dropped tables.
			// This node's floor is recent enough. A node admits a request for a table's keys only if it knows the table
			// (invariant FENCE2), so it knows of every drop that preceded the creation of the table.
			m.Epoch = versionFloor
		}
		if isRetry := m.Attempt.Age != 0; isRetry { // a retry says how long ago it was first sent; add the time in the queue
			m.Attempt = m.Attempt.After(time.Since(q.at))
		}

		var err error
		buf, err = message.AppendMessage(buf, &m)
		if err != nil {
			return nil, err
		}
	}
	return buf, nil
}
