package rpc

import (
	"encoding/json"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// HeldLease is a lease that this client has taken.
type HeldLease struct {
	message.Lease
	Node      message.NodeID // the holder
	Until     time.Time      // by this client's clock, counted from before the request
	SkipUntil time.Time      // until then, requests bypass the holder, because it did not respond
}

func (l HeldLease) end() message.Addr { return l.Address + message.Addr(l.Size) }

func (l HeldLease) expired(now time.Time) bool { return !now.Before(l.Until) }

// maxCachedLeases limits the size of a LeaseCache. When it is full, the lease that expires first is evicted.
const maxCachedLeases = 1024

// LeaseCache holds a client's leases, sorted by address and without overlaps. Every read of the heap consults it, so it is
// copy-on-write and readers take no lock. The zero value is empty.
type LeaseCache struct {
	mu  sync.Mutex   // serializes writers
	all atomic.Value // a []HeldLease
}

// snapshot returns the current entries, which must not be modified.
func (l *LeaseCache) snapshot() []HeldLease {
	all, _ := l.all.Load().([]HeldLease)
	return all
}

// Covering returns the unexpired lease that covers n bytes at a and, if write is set, allows writing. It ignores a lease whose
// Holder is being skipped.
func (l *LeaseCache) Covering(a message.Addr, n uint64, write bool, now time.Time) (HeldLease, bool) {
	all := l.snapshot()
	i := sort.Search(len(all), func(i int) bool { return all[i].Address > a }) - 1 // the last lease that starts at or before a
	if i < 0 {
		return HeldLease{}, false
	}

	x := all[i]
	offset := uint64(a - x.Address)
	inside := offset < x.Size && n <= x.Size-offset
	permitted := !write || x.Mode == "w"
	if !inside || !permitted {
		return HeldLease{}, false
	}
	if x.expired(now) || now.Before(x.SkipUntil) {
		return HeldLease{}, false
	}
	return x, true
}

// Update replaces the entries by the result of f, which gets a copy and must keep it sorted and free of overlaps.
func (l *LeaseCache) Update(f func([]HeldLease) []HeldLease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all.Store(f(slices.Clone(l.snapshot())))
}

// Add caches a lease, and evicts those that overlap it or have expired.
func (l *LeaseCache) Add(x HeldLease, now time.Time) {
	l.Update(func(all []HeldLease) []HeldLease {
		all = slices.DeleteFunc(all, func(y HeldLease) bool {
			overlaps := y.Address < x.end() && x.Address < y.end()
			return overlaps || y.expired(now)
		})

		if len(all) >= maxCachedLeases {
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
func (l *LeaseCache) Remove(x HeldLease) {
	l.Update(func(all []HeldLease) []HeldLease {
		return slices.DeleteFunc(all, func(y HeldLease) bool { return y.Address == x.Address && y.Token == x.Token })
	})
}

// Skip makes requests bypass the holder of x until the given time.
func (l *LeaseCache) Skip(x HeldLease, until time.Time) {
	l.Update(func(all []HeldLease) []HeldLease {
		for i := range all {
			if all[i].Address == x.Address && all[i].Token == x.Token {
				all[i].SkipUntil = until
			}
		}
		return all
	})
}

// DecodeLeases returns the leases that the data of a refusal lists, or nil if it lists none. The list serves only to explain an
// error, so malformed data counts as an empty list.
func DecodeLeases(data []byte) (all []message.Lease) {
	if len(data) == 0 {
		return nil
	}
	if err := json.Unmarshal(data, &all); err != nil {
		return nil
	}
	return all
}
