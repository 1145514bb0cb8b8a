package leases

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// Held is a lease that this client has taken.
type Held struct {
	message.Lease
	Node      message.NodeID // the holder
	Until     time.Time      // by this client's clock, counted from before the request
	SkipUntil time.Time      // until then, requests bypass the holder, because it did not respond
}

func (l Held) end() message.Addr { return l.Address + message.Addr(l.Size) }

func (l Held) expired(now time.Time) bool { return !now.Before(l.Until) }

// maxCached limits the size of a Cache. When it is full, the lease that expires first is evicted.
const maxCached = 1024

// Cache holds a client's leases, sorted by address and without overlaps. Every read of the heap consults it, so it is
// copy-on-write and readers take no lock. The zero value is empty.
type Cache struct {
	mu  sync.Mutex // serializes writers
	all atomic.Pointer[[]Held]
}

// snapshot returns the current entries, which must not be modified.
func (l *Cache) snapshot() []Held {
	if all := l.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Covering returns the unexpired lease that covers n bytes at a and, if write is set, allows writing. It ignores a lease whose
// holder is being skipped.
func (l *Cache) Covering(a message.Addr, n uint64, write bool, now time.Time) (Held, bool) {
	all := l.snapshot()
	i := sort.Search(len(all), func(i int) bool { return all[i].Address > a }) - 1 // the last lease that starts at or before a
	if i < 0 {
		return Held{}, false
	}

	x := all[i]
	offset := uint64(a - x.Address)
	inside := offset < x.Size && n <= x.Size-offset
	permitted := !write || x.Mode == "w"
	if !inside || !permitted {
		return Held{}, false
	}
	if x.expired(now) || now.Before(x.SkipUntil) {
		return Held{}, false
	}
	return x, true
}

// Update replaces the entries by the result of f, which gets a copy and must keep it sorted and free of overlaps.
func (l *Cache) Update(f func([]Held) []Held) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := f(slices.Clone(l.snapshot()))
	l.all.Store(&all)
}

// Add caches a lease, and evicts those that overlap it or have expired.
func (l *Cache) Add(x Held, now time.Time) {
	l.Update(func(all []Held) []Held {
		all = slices.DeleteFunc(all, func(y Held) bool {
			overlaps := y.Address < x.end() && x.Address < y.end()
			return overlaps || y.expired(now)
		})

		if len(all) >= maxCached {
			soonest := 0 // the lease that expires first
			for i := range all {
				if all[i].Until.Before(all[soonest].Until) {
					soonest = i
				}
			}
			all = slices.Delete(all, soonest, soonest+1)
		}

		i := sort.Search(len(all), func(i int) bool { return all[i].Address > x.Address })
		return slices.Insert(all, i, x)
	})
}

// Remove drops the lease with the address and token of x. A newer lease at that address has another token, and stays.
func (l *Cache) Remove(x Held) {
	l.Update(func(all []Held) []Held {
		return slices.DeleteFunc(all, func(y Held) bool { return y.Address == x.Address && y.Token == x.Token })
	})
}

// Skip makes requests bypass the holder of x until the given time.
func (l *Cache) Skip(x Held, until time.Time) {
	l.Update(func(all []Held) []Held {
		for i := range all {
			if all[i].Address == x.Address && all[i].Token == x.Token {
				all[i].SkipUntil = until
			}
		}
		return all
	})
}
