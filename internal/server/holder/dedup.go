package holder

import (
	"sync"
	"time"

	"dmalloc/message"
)

// dedupTable are the writes that came to be absorbed: a copy of one that was is answered alike, and one that went to the
// log is not absorbed when it comes again. They are forgotten when no lease of then can last any more.
type dedupTable struct {
	mu      sync.Mutex
	entries map[requestID]dedupEntry
	order   []requestID // by at
}

type dedupEntry struct {
	at       time.Duration
	absorbed bool
}

// What is known of a write that comes to be absorbed.
type writeState uint8

const (
	writeNew      writeState = iota // it is here for the first time
	writeLogged                     // it was here, and was not absorbed
	writeAbsorbed                   // it was
	dedupFull                       // nobody can know
)

const (
	maxDedupEntries = 1 << 16
	dedupRetention  = 2 * message.MaxLease * time.Millisecond
)

// begin notes a write, and says what is known of it.
func (d *dedupTable) begin(m *message.Message, now time.Duration) writeState {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.order) > 0 && now-d.entries[d.order[0]].at > dedupRetention {
		delete(d.entries, d.order[0])
		d.order = d.order[1:]
	}
	key := requestID{m.Client, m.Seq}
	x, before := d.entries[key]
	switch {
	case x.absorbed:
		return writeAbsorbed
	case before || m.Seq == 0:
		return writeLogged
	case len(d.entries) >= maxDedupEntries:
		return dedupFull
	}
	d.entries[key] = dedupEntry{at: now}
	d.order = append(d.order, key)
	return writeNew
}

// markAbsorbed notes that a write was absorbed.
func (d *dedupTable) markAbsorbed(m *message.Message) {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := requestID{m.Client, m.Seq}
	x := d.entries[key]
	x.absorbed = true
	d.entries[key] = x
}
