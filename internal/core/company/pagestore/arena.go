package pagestore

import (
	"math"
	"runtime"
	"sync"
	"unsafe"

	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// Arena provides pages outside the garbage-collected heap, for example in a mapped file. Several stores may share one, so it must
// be safe for concurrent use.
type Arena interface {
	// Take allocates a page with undefined contents. It must not access the page's memory.
	Take() []byte
	// Give frees a page that is no longer read or written.
	Give(*[message.PageSize]byte)
	// Ahead is a hint that n contiguous pages, starting at first, are about to be read.
	Ahead(first *[message.PageSize]byte, n int)
}

// minPrefetch is the fewest contiguous pages for which Arena.Ahead is called.
const minPrefetch = 4

// prefetch tells the arena that up to n pages, starting at page i, are about to be read. The tracker, defined below, is nil
// for a store without an arena.
func (b *tracker) prefetch(t *tree, i, n uint64) {
	if b == nil || n < minPrefetch {
		return
	}

	// The pages are reported in runs that are contiguous in the arena.
	var first *data
	count := 0
	flush := func() {
		if count >= minPrefetch {
			b.arena.Ahead((*[size]byte)(first), count)
		}
		count = 0
	}

	for _, page := range t.existing(i, n) {
		p := page.data
		startsRun := count == 0 || uintptr(unsafe.Pointer(p)) != uintptr(unsafe.Pointer(first))+uintptr(count)*size
		if startsRun {
			flush()
			first = p
		}
		count++
	}
	flush()
}

// New returns a store for the window that begins at base. It allocates its pages in a, or on the Go heap if a is nil.
func New(base message.Addr, a Arena) *Store {
	s := &Store{tree: tree{base: base}}
	s.seal = s.sum()
	if a != nil {
		s.tracker = &tracker{arena: a}
		runtime.AddCleanup(s, (*tracker).releaseStore, s.tracker)
	}
	return s
}

// tracker decides when the pages of one store and its snapshots can be returned to the arena. It needs a lock, because snapshots
// end concurrently with writes to the store, and a cleanup function reports when the store becomes unreachable.
//
// When the store replaces or drops a page that a snapshot may share, the page is retired: it waits in the tracker. A snapshot's
// generation is the one that it has started. So a page that was retired in generation g may be in the snapshots of generation g
// or earlier, and it is returned once all live snapshots are newer than g.
type tracker struct {
	arena Arena

	mu        sync.Mutex    // guards what follows
	snapshots []uint64      // generations of the live snapshots, ascending
	retired   []retiredPage // pages that only snapshots may still reference, in ascending order of generation
	tree      tree          // has the store's current top; kept here because the cleanup function must not refer to the store
	storeGone bool          // the store is unreachable
}

type retiredPage struct {
	gen  uint64 // the store's generation when it retired the page
	page *data
}

// pin keeps a snapshot's pages allocated. It is released by Snapshot.End, or at the latest when the pin becomes unreachable.
type pin struct {
	tracker *tracker
	gen     uint64
}

// addSnapshot registers a snapshot. It returns nil for a store without an arena.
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

// endSnapshot unregisters a snapshot, and returns the pages that are no longer needed to the arena. It is idempotent.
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

// releaseStore records that the store has become unreachable.
func (b *tracker) releaseStore() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.storeGone = true
	b.reclaim()
}

// setTree records the store's new top, so that its pages can be freed once the store is unreachable.
func (b *tracker) setTree(t tree) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tree = t
}

// noSnapshots reports whether all snapshots have ended, in which case the store shares none of its pages.
func (b *tracker) noSnapshots() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.snapshots) == 0
}

// drop disposes of a page that the store has stopped using in generation gen. own means that no snapshot shares the page.
// Otherwise it is retired, which keeps it until the snapshots that may reference it have ended.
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

// reclaim returns the pages that are no longer needed to the arena. b.mu must be held.
func (b *tracker) reclaim() {
	oldest := uint64(math.MaxUint64)
	if len(b.snapshots) > 0 {
		oldest = b.snapshots[0]
	}

	n := 0
	for ; n < len(b.retired) && b.retired[n].gen < oldest; n++ {
		b.arena.Give((*[size]byte)(b.retired[n].page))
	}
	b.retired = b.retired[n:]
	if len(b.retired) == 0 {
		b.retired = nil
	}

	// Once the store is unreachable and its last snapshot has ended, its own pages are returned too.
	if !b.storeGone || len(b.snapshots) > 0 {
		return
	}
	for first := uint64(0); first < uint64(len(b.tree.top))*chunkPages; first += groupPages {
		_ = b.giveGroup(first) // a store is often released because it is damaged, and its owner has reported that
	}
	b.tree = tree{}
}

// giveGroup returns the group of pages that begins at page first to the arena. It stops at a damaged record, because losing a few
// pages is better than freeing one that belongs to another store.
func (b *tracker) giveGroup(first uint64) (err error) {
	defer integrity.Catch(&err)
	for _, p := range b.tree.existing(first, groupPages) {
		b.arena.Give((*[size]byte)(p.data))
	}
	return nil
}
