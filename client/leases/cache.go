package leases

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// Held is a lease that this client took. What lies inside it goes to its holder first. This is a guess that
// costs a redirect where it is wrong: who may answer is the holder's and the leader's to know.
type Held struct {
	message.Lease
	Node      message.NodeID // that holds it
	Until     time.Time      // by this client's clock, from before it was asked for
	SkipUntil time.Time      // until then the holder is passed over: it gave no sign of life
}

func (l Held) end() message.Addr { return l.Address + message.Addr(l.Size) }

// maxCached bounds the leases that a client remembers; beyond it the one that ends first is forgotten.
const maxCached = 1024

// leases are what a client took, by address. No two overlap. Readers take the list as it is, without a lock:
// each read of the heap looks here.
type Cache struct {
	mu  sync.Mutex // of who changes the list
	all atomic.Pointer[[]Held]
}

func (l *Cache) snapshot() []Held {
	if all := l.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Covering finds the lease that covers n bytes at a, and allows to change them if write is set.
func (l *Cache) Covering(a message.Addr, n uint64, write bool, now time.Time) (Held, bool) {
	all := l.snapshot()
	i := sort.Search(len(all), func(i int) bool { return all[i].Address > a }) - 1
	if i < 0 {
		return Held{}, false
	}
	x := all[i]
	into := uint64(a - x.Address)
	if into >= x.Size || n > x.Size-into || write && x.Mode != "w" || !now.Before(x.Until) || now.Before(x.SkipUntil) {
		return Held{}, false
	}
	return x, true
}

// Update replaces the list by what f makes of a copy of it.
func (l *Cache) Update(f func([]Held) []Held) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := f(slices.Clone(l.snapshot()))
	l.all.Store(&all)
}

// Add remembers a lease, in place of those that it overlaps.
func (l *Cache) Add(x Held, now time.Time) {
	l.Update(func(all []Held) []Held {
		all = slices.DeleteFunc(all, func(y Held) bool {
			return !now.Before(y.Until) || y.Address < x.end() && x.Address < y.end()
		})
		if len(all) >= maxCached {
			first := 0
			for i := range all {
				if all[i].Until.Before(all[first].Until) {
					first = i
				}
			}
			all = slices.Delete(all, first, first+1)
		}
		i := sort.Search(len(all), func(i int) bool { return all[i].Address > x.Address })
		return slices.Insert(all, i, x)
	})
}

// Remove drops the lease with a token on a page.
func (l *Cache) Remove(x Held) {
	l.Update(func(all []Held) []Held {
		return slices.DeleteFunc(all, func(y Held) bool { return y.Address == x.Address && y.Token == x.Token })
	})
}

// Skip passes a lease's holder over for a time.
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
