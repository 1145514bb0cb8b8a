package holder

import (
	"sync"
	"time"

	"dmalloc/message"
)

// dedupTable deduplicates write-back requests. A retry of an absorbed write gets the same response, and a write that went
// to the log is never absorbed later. An entry is kept until every lease from its time has ended.
type dedupTable struct {
	mu      sync.Mutex
	entries map[requestID]dedupEntry
	order   []requestID // oldest first
}

type dedupEntry struct {
	at       time.Duration // when the write was first seen, as uptime
	absorbed bool
}

// writeState is what the table knows about a write.
type writeState uint8

const (
	writeNew      writeState = iota // not seen before
	writeLogged                     // seen, and not absorbed
	writeAbsorbed                   // seen and absorbed
	dedupFull                       // the table is full, so the write cannot be recorded
)

const (
	maxDedupEntries = 1 << 16
	dedupRetention  = 2 * message.MaxLease * time.Millisecond
)

// begin records a write if it is new, and returns its state.
func (d *dedupTable) begin(m *message.Message, now time.Duration) writeState {
	d.mu.Lock()
	defer d.mu.Unlock()
	// Forget the entries that are too old to matter.
	for len(d.order) > 0 && now-d.entries[d.order[0]].at > dedupRetention {
		delete(d.entries, d.order[0])
		d.order = d.order[1:]
	}

	key := requestID{m.Client, m.Seq}
	x, seen := d.entries[key]
	switch {
	case x.absorbed:
		return writeAbsorbed
	case seen || m.Seq == 0: // a write without a sequence number cannot be deduplicated, so it must not be absorbed
		return writeLogged
	case len(d.entries) >= maxDedupEntries:
		return dedupFull
	}
	d.entries[key] = dedupEntry{at: now}
	d.order = append(d.order, key)
	return writeNew
}

// markAbsorbed records that a write was absorbed.
func (d *dedupTable) markAbsorbed(m *message.Message) {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := requestID{m.Client, m.Seq}
	x := d.entries[key]
	x.absorbed = true
	d.entries[key] = x
}
