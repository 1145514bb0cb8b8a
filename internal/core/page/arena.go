package page

import (
	"math"
	"runtime"
	"sync"
	"unsafe"

	"dmalloc/message"
)

// Arena is memory for pages that Go's collector does not look after, such as a mapped file. Several stores may share one,
// so it takes calls from several goroutines.
type Arena interface {
	// Take gives a page that nobody has. Anything may be in it, and taking it must not touch it.
	Take() []byte
	// Give takes a page back that nobody reads or writes any more.
	Give(*[message.PageSize]byte)
	// Ahead says that n pages are about to be read. They lie one behind the other, and this is the first.
	Ahead(first *[message.PageSize]byte, n int)
}

// fewAhead is how many pages are read at least for the arena to hear of it before.
const minPrefetch = 4

// ahead tells the arena that pages are about to be read: those from page i on, n at most.
func (b *tracker) prefetch(top []*chunk, i, n uint64) {
	if b == nil || n < minPrefetch {
		return
	}
	var first *data
	count := 0
	flush := func() {
		if count >= minPrefetch {
			b.arena.Ahead((*[size]byte)(first), count)
		}
		count = 0
	}
	for end := i + min(n, uint64(len(top))*chunkPages); i < end; i++ {
		p := find(top, i)
		if p == nil {
			continue
		}
		if count == 0 || uintptr(unsafe.Pointer(p)) != uintptr(unsafe.Pointer(first))+uintptr(count)*size {
			flush()
			first = p
		}
		count++
	}
	flush()
}

// New makes a store with its pages in an arena; nil is Go's memory.
func New(a Arena) *Store {
	if a == nil {
		return new(Store)
	}
	s := &Store{tracker: &tracker{arena: a}}
	runtime.AddCleanup(s, (*tracker).releaseStore, s.tracker)
	return s
}

// book says which pages of an arena are still needed: a store's, and those that it has left to its snapshots. Snapshots end
// beside the store's writes, and the collector tells when nobody has the store any more, so the book has a lock.
//
// A page that was left in generation g is in snapshots of that generation and of earlier ones. It goes back when all that have
// not ended are later.
type tracker struct {
	arena Arena

	mu        sync.Mutex    // guards what follows
	snapshots []uint64      // the generations of the snapshots that have not ended, in order
	retired   []retiredPage // in the order of their generations
	top       []*chunk      // the store's, as it is now
	storeGone bool          // nobody has the store any more
}

type retiredPage struct {
	gen  uint64
	page *data
}

// loan is that a snapshot has pages. It ends at the latest when nobody has the snapshot any more.
type pin struct {
	tracker *tracker
	gen     uint64
}

// lend notes a snapshot. Without an arena there is nothing to note.
func (b *tracker) addSnapshot(gen uint64) *pin {
	if b == nil {
		return nil
	}
	l := &pin{b, gen}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.snapshots = append(b.snapshots, gen)
	runtime.AddCleanup(l, b.endSnapshot, gen)
	return l
}

// ended gives back what only that snapshot had. Asked again it does nothing.
func (b *tracker) endSnapshot(gen uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, g := range b.snapshots {
		if g == gen {
			b.snapshots = append(b.snapshots[:i], b.snapshots[i+1:]...)
			b.reclaim()
			return
		}
	}
}

// leave notes that nobody has the store any more.
func (b *tracker) releaseStore() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.storeGone = true
	b.reclaim()
}

// moved notes where the store's pages are to be found from now on.
func (b *tracker) setTop(top []*chunk) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.top = top
}

// alone says whether no snapshot is left: then all pages that the store has are its own.
func (b *tracker) noSnapshots() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.snapshots) == 0
}

// drop takes a page that the store has no more. Snapshots may have it, unless it is the store's own.
func (b *tracker) drop(p *data, gen uint64, own bool) {
	if !own {
		b.mu.Lock()
		defer b.mu.Unlock()
		if len(b.snapshots) > 0 {
			b.retired = append(b.retired, retiredPage{gen, p})
			return
		}
	}
	b.arena.Give((*[size]byte)(p))
}

// settle gives back what nobody has. b.mu is held.
func (b *tracker) reclaim() {
	oldest := uint64(math.MaxUint64)
	if len(b.snapshots) > 0 {
		oldest = b.snapshots[0]
	}
	n := 0
	for ; n < len(b.retired) && b.retired[n].gen < oldest; n++ {
		b.arena.Give((*[size]byte)(b.retired[n].page))
	}
	if b.retired = b.retired[n:]; len(b.retired) == 0 {
		b.retired = nil
	}
	if !b.storeGone || len(b.snapshots) > 0 {
		return
	}
	for _, c := range b.top {
		if c == nil {
			continue
		}
		for _, p := range c.pages {
			if p != nil {
				b.arena.Give((*[size]byte)(p))
			}
		}
	}
	b.top = nil
}
