package owner

import (
	"sync"
	"time"

	"dmalloc/message"
)

// mostLent is the largest entry whose memory is used again: any but one that a single message makes larger.
const pooledEntrySize = message.MaxBatch + 64<<10

// entries are memory for long entries between their encoding and Dragonboat's copy of them.
var entryPool sync.Pool

// entryMemory is empty memory for an entry of about so many bytes.
func newEntryBuffer(size int) []byte {
	if size < minZeroCopyBytes {
		return make([]byte, 0, size)
	}
	if b, ok := entryPool.Get().(*[]byte); ok && cap(*b) >= size {
		return (*b)[:0]
	}
	return make([]byte, 0, max(size, pooledEntrySize))
}

// lend has an entry's memory used again.
func releaseEntryBuffer(entry []byte) {
	if cap(entry) == pooledEntrySize {
		entryPool.Put(&entry)
	}
}

// encode drops what only mattered on the way here.
func encodeEntry(b *message.Batch, batch []request) ([]byte, error) {
	size := 64
	for _, q := range batch {
		size += 96 + len(q.m.Data) + len(q.m.Blocks)*40
	}
	buf := b.AppendHead(newEntryBuffer(size), len(batch))
	for _, q := range batch {
		m := *q.m
		m.Source, m.Target, m.Epoch, m.Path = message.NoNode, message.NoNode, 0, nil
		m.Flags &= message.PartOf | message.Exclusive | message.WriteBack | message.Receipt
		if m.Op == message.LEASE { // it is this leader who decides, now
			m.Term = b.Term
		}
		if m.Attempt.Age != 0 {
			m.Attempt = m.Attempt.After(time.Since(q.at))
		}
		var err error
		if buf, err = message.AppendMessage(buf, &m); err != nil {
			return nil, err
		}
	}
	return buf, nil
}
