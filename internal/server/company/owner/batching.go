package owner

import "time"

// This file has the timing rules for group commit: how long a leader collects requests before it proposes them as one Raft
// entry. An entry is "in flight" from its proposal until its requests are answered. Pipelining means proposing further entries
// without waiting for those in flight.

const (
	maxFewClients   = 8                       // with no more clients than this, batches are not delayed
	baseDelay       = 1500 * time.Microsecond // the time that clients get to send their next requests after a reply
	delayPerClient  = 50 * time.Microsecond   // with many clients, this much for each replaces baseDelay: they share processors
	maxDelay        = 4 * time.Millisecond    // the limit for any delay
	largeBatchBytes = 256 << 10               // a batch this large is not delayed: its data costs more than the entry's overhead
	largeBatch      = 100                     // nor is one with this many requests, for the same reason

	// Pipelining, which is used when the majority is far away:
	minDistance      = 5 * time.Millisecond        // a majority with at least this round-trip time counts as far away
	freeEntries      = 16                          // entries that may be in flight before further ones are spaced out
	spacedEntries    = 64                          // spaced entries that may start in one round trip
	nearFor          = 2 * time.Second             // how long one quick entry prevents pipelining: see batchPolicy.near
	minSpacing       = time.Millisecond            // the shortest time between two spaced entries
	maxPipelineBytes = 8 << 20                     // with this many bytes in flight, the pipeline is not extended
	maxEntries       = freeEntries + spacedEntries // the limit for entries in flight
)

// batchPolicy decides how long a queue collects requests before a worker takes them.
//
// All requests in an entry share its fixed cost: the syncs, the messages and the goroutine wakeups. A client usually sends its
// next request soon after it gets a reply, so it pays to wait for the clients that were just answered. The next entry then holds
// a request from nearly every client, not only those that arrived while the previous entry was in flight.
//
//	in flight   clients   a worker takes the queued requests
//	nothing     few       at once
//	nothing     many      when most clients have a request queued, or when the delay has elapsed
//	something   few       when as many requests are queued as are in flight, so that a batch has half of the clients
//	something   many      when most clients have a request queued; otherwise it waits for the entries in flight
//
// A large batch follows the rules for few clients, because its fixed cost per request is already small. Also, if one entry held
// the requests of all clients, then the clients, the disks and the replicas would take turns instead of working at the same
// time.
//
// None of this pays if an entry spends most of its time on the network, because waiting for it costs up to a round trip. Entries
// are then pipelined: a request waits at most for the spacing between two entries.
//
// The number of clients is estimated from the recent number of queued and in-flight requests. A lone client is never delayed.
// Clients that have left delay only a few entries, because the estimate decays by an eighth with each entry.
type batchPolicy struct {
	clients int           // estimated number of outstanding requests, queued or in flight
	latency time.Duration // moving average of the time that an entry takes
	// near prevents pipelining while it is positive. A quick entry proves that the majority is near, and sets it to nearFor. Each
	// slower entry reduces it by the time that it took. The measured round trip alone is not enough: busy processors inflate it,
	// and more entries would make them busier.
	near time.Duration
}

// manyClients reports whether there are enough clients to make a delay worthwhile.
func (p *batchPolicy) manyClients() bool { return p.clients > maxFewClients }

// due reports whether a worker should take the queued requests, by the table above. waiting and bytes are their number and size,
// and inFlight is the number of requests in the entries in flight. delayElapsed means that nothing has been in flight for the
// time that delay returns.
func (p *batchPolicy) due(waiting, bytes, inFlight int, delayElapsed bool) bool {
	switch {
	case waiting == 0:
		return false
	case !p.manyClients() || bytes >= largeBatchBytes || waiting >= largeBatch:
		return waiting >= inFlight
	}

	mostClientsWait := 4*waiting >= 3*p.clients // at least three quarters
	waitedEnough := inFlight == 0 && delayElapsed
	return mostClientsWait || waitedEnough
}

// spacing returns the time between the start of the last entry and the next, given the entries in flight. pipelined is false if the
// round trip to a majority is not what makes entries slow.
func (p *batchPolicy) spacing(roundTrip time.Duration, entries int) (_ time.Duration, pipelined bool) {
	// If an entry takes less than two round trips, the network accounts for more than half of its time.
	networkBound := roundTrip >= minDistance && p.latency < 2*roundTrip
	pipelined = networkBound && p.near == 0
	if entries < freeEntries {
		return 0, pipelined
	}
	return max(roundTrip/spacedEntries, minSpacing), pipelined
}

// noteEnqueue updates the estimated number of clients after a request was queued.
func (p *batchPolicy) noteEnqueue(waiting, inFlight int) {
	p.clients = max(p.clients, waiting+inFlight)
}

// noteTake decays the estimate when a worker takes a batch. It stays high only if further requests confirm it.
func (p *batchPolicy) noteTake(waiting, inFlight int) {
	decayed := p.clients - (p.clients+7)/8 // minus an eighth, rounded up
	p.clients = max(decayed, waiting+inFlight)
}

// noteLatency records how long an entry took.
func (p *batchPolicy) noteLatency(took time.Duration) {
	if p.latency == 0 { // the first measurement starts the average
		p.latency = took
	}
	p.latency += (took - p.latency) / 8

	p.near = max(0, p.near-took)
	if took < minDistance {
		p.near = nearFor
	}
}

// delay returns how long to wait for the clients that were just answered. It never exceeds the latency of an entry, so a useless
// wait at most doubles the latency of a request.
func (p *batchPolicy) delay() time.Duration {
	forClients := max(baseDelay, time.Duration(p.clients)*delayPerClient)
	return min(p.latency, forClients, maxDelay)
}
