package owner

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

const entryLatency = 3 * time.Millisecond

// runClients runs closed-loop clients against a queue whose entries take entryLatency. Each client pauses after a reply and then
// sends its next request. It returns the number of entries and the total time, and must run in a synctest bubble.
func runClients(t *testing.T, clients, each int, pause func() time.Duration) (entries int, took time.Duration) {
	t.Helper()
	q := newBatchingQueue(new(atomic.Int64))
	taken := atomic.Int64{}
	var workers, all sync.WaitGroup
	for range proposalWorkers {
		workers.Go(func() {
			for {
				batch := q.take(nil)
				if len(batch) == 0 {
					return
				}
				taken.Add(1)
				time.Sleep(entryLatency)
				for _, r := range batch {
					r.reply(nil)
				}
				q.done(len(batch), entryLatency)
			}
		})
	}
	begin := time.Now()
	for range clients {
		all.Go(func() {
			answered := make(chan struct{}, 1)
			for range each {
				if !q.put(request{m: message.New(message.WRITE), reply: func(*message.Message) { answered <- struct{}{} }}) {
					t.Error("refused")
				}
				<-answered
				time.Sleep(pause())
			}
		})
	}
	all.Wait()
	took = time.Since(begin)
	q.close()
	workers.Wait()
	return int(taken.Load()), took
}

// If many clients send their next requests promptly, most of them share each entry.
func TestManyClientsShareEntries(t *testing.T) {
	for _, clients := range []int{16, 85, 150} {
		synctest.Test(t, func(t *testing.T) {
			const each = 100
			entries, _ := runClients(t, clients, each, func() time.Duration { return time.Duration(rand.IntN(1000)) * time.Microsecond })
			if got := float64(clients*each) / float64(entries); got < 0.6*float64(clients) {
				t.Errorf("%d clients had %.1f requests an entry", clients, got)
			}
		})
	}
}

// Hundreds of clients form large batches that overlap, so a client does not wait for the slowest of the others.
func TestLargeBatchesOverlap(t *testing.T) {
	for _, clients := range []int{300, 3000} {
		synctest.Test(t, func(t *testing.T) {
			const each, longestPause = 50, entryLatency
			entries, took := runClients(t, clients, each, func() time.Duration { return rand.N(longestPause) })
			if got := clients * each / entries; got < max(largeBatch*9/10, clients/(2*proposalWorkers)) {
				t.Errorf("%d clients had %d requests an entry", clients, got)
			}
			if time.Duration(entries)*entryLatency <= took {
				t.Errorf("%d clients had %d entries in %v, so they need not have overlapped", clients, entries, took)
			}
		})
	}
}

// A lone client, or one of a few, is not delayed. A client that remains after many others have left is delayed only slightly.
func TestFewClientsAreNotDelayed(t *testing.T) {
	at := func() time.Duration { return 0 }
	synctest.Test(t, func(t *testing.T) {
		if entries, took := runClients(t, 1, 50, at); entries != 50 || took != 50*entryLatency {
			t.Errorf("one client took %v and %d entries for 50 requests", took, entries)
		}
		if _, took := runClients(t, maxFewClients, 50, at); took > 100*entryLatency {
			t.Errorf("%d clients took %v for 50 requests each", maxFewClients, took)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		var late atomic.Int64
		_, took := runClients(t, 64, 101, func() time.Duration {
			if late.Add(1) > 6400 {
				return 0
			}
			return time.Duration(rand.IntN(1000)) * time.Microsecond
		})
		if most := 101 * 2 * (entryLatency + baseDelay); took > most {
			t.Errorf("64 clients took %v for 101 requests each, more than %v", took, most)
		}
	})
}

// If requests arrive at random times, independently of replies, each is queued for at most one entry's latency plus the delay.
func TestOpenLoopLatencyIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newBatchingQueue(new(atomic.Int64))
		var workers sync.WaitGroup
		for range proposalWorkers {
			workers.Go(func() {
				for batch := q.take(nil); len(batch) > 0; batch = q.take(nil) {
					time.Sleep(entryLatency)
					for _, r := range batch {
						r.reply(nil)
					}
					q.done(len(batch), entryLatency)
				}
			})
		}
		var longest, n atomic.Int64
		for range 5000 {
			begin := time.Now()
			q.put(request{m: message.New(message.WRITE), reply: func(*message.Message) {
				n.Add(1)
				if w := int64(time.Since(begin)); w > longest.Load() {
					longest.Store(w)
				}
			}})
			time.Sleep(time.Duration(rand.IntN(500)) * time.Microsecond)
		}
		time.Sleep(time.Second)
		q.close()
		workers.Wait()
		if most := 2*entryLatency + maxDelay; n.Load() != 5000 || time.Duration(longest.Load()) > most {
			t.Errorf("%d were answered, the last after %v; none may wait for longer than %v", n.Load(), time.Duration(longest.Load()), most)
		}
	})
}

// Large writes are pipelined through the log, without waiting for other clients.
func TestLargeWritesAreNotDelayed(t *testing.T) {
	g := batchPolicy{clients: 64}
	for _, c := range []struct {
		waiting, bytes, under int
		rested, want          bool
	}{
		{40, 40 << 10, 24, true, false}, {48, 48 << 10, 16, false, true}, {40, 40 << 10, 0, false, false}, {1, 1 << 10, 0, true, true},
		{32, largeBatchBytes, 32, false, true}, {8, largeBatchBytes, 0, false, true}, {8, largeBatchBytes, 9, false, false}, {0, 0, 0, true, false},
	} {
		if got := g.due(c.waiting, c.bytes, c.under, c.rested); got != c.want {
			t.Errorf("%s: %v", fmt.Sprintf("%d requests of %d bytes, %d under way, rested %v", c.waiting, c.bytes, c.under, c.rested), got)
		}
	}
}

// The delay restarts after each entry that leaves nothing in flight.
func TestDelayRestartsAfterEachEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newBatchingQueue(new(atomic.Int64))
		defer q.close()
		put := func(n int) {
			for range n {
				q.put(request{m: message.New(message.WRITE)})
			}
		}
		due := func() bool {
			q.mu.Lock()
			defer q.mu.Unlock()
			return q.due()
		}
		put(2 * maxFewClients)
		for entry := range 3 {
			q.done(len(q.take(nil)), entryLatency)
			put(1)
			if due() {
				t.Errorf("entry %d: one of %d who were answered is back, and not waited with for the others", entry, q.policy.clients)
			}
			time.Sleep(maxDelay + 1)
			synctest.Wait()
			if !due() {
				t.Errorf("entry %d: the others had their time, and are still waited for", entry)
			}
		}
	})
}

// The delay grows with the number of clients, but never exceeds the latency of an entry.
func TestBatchDelay(t *testing.T) {
	const ms = time.Millisecond
	for g, want := range map[batchPolicy]time.Duration{{10, ms, 0}: ms, {10, 9 * ms, 0}: baseDelay, {60, 9 * ms, 0}: 3 * ms, {60, 2 * ms, 0}: 2 * ms, {5000, 9 * ms, 0}: maxDelay} {
		if got := g.delay(); got != want {
			t.Errorf("%d clients, entries of %v: %v, want %v", g.clients, g.latency, got, want)
		}
	}
}

func TestOnlyDistanceCausesPipelining(t *testing.T) {
	const roundTrip = 4 * minDistance
	var g batchPolicy
	for _, c := range []struct {
		entries int
		took    time.Duration
		want    bool
	}{{1, roundTrip, true}, {1, minDistance / 2, false}, {int(nearFor / roundTrip), roundTrip, true}, {20, 3 * roundTrip, false}} {
		for range c.entries {
			g.noteLatency(c.took)
		}
		if _, got := g.spacing(roundTrip, 1); got != c.want {
			t.Errorf("after %d entries of %v, pipelining is %v", c.entries, c.took, got)
		}
	}
}
