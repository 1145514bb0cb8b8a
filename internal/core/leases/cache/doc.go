// Package cache is the page cache of a lease holder. It records the leases that this node holds and the pages cached under them,
// and decides which reads the node may serve without sending a message. docs/design/leases.md states the rules LEASE11 to
// LEASE17. Package leases is the leader's side.
//
//	BeginRequest ─▶ ReadyToRequest ─▶ LEASE   dirty bytes are flushed before another lease is requested
//	LEASE reply ─▶ Granted ─▶ EndRequest      Read ─▶ a hit (lock-free), or a miss: ask the leader
//	miss ─▶ BeginFill ─▶ READ ─▶ EndFill      fetch pages into the cache
//	WRITE, CAS, ADD ─▶ Begin ─▶ log ─▶ End    write-through: the page is hidden from readers meanwhile
//	WRITE ─▶ Buffer                           write-back: only the cache changes
//	Flush NextFlush ─▶ WRITE ─▶ Flushed       dirty bytes go to the log, with the lease's fencing token
//	REVOKE ─▶ Revoke ─▶ pieces ─▶ Flushed … Gone ─▶ reply        Release and Expire work the same way
//
// # Terms
//
//   - The holder is this node, and the leader is the leader of the company that granted the lease.
//   - A token is the number of a lease. Each lease of a company has a higher token than the one before it. A write is fenced if
//     the company rejects it because the lease that its token names has ended.
//   - A lease is shared (Mode "r") or exclusive (Mode "w"). Only an exclusive lease can be a write-back lease.
//   - An image is an immutable version of a cached page. To publish an image is to make it visible to readers.
//   - A fill is a fetch of pages from the leader into the cache.
//   - To absorb a write is to buffer it in the cache, which makes its bytes dirty. Dirty bytes are lost if they are discarded
//     before they reach the company's log.
//   - A piece (DirtyRange) is a range of dirty bytes that the caller must flush, which it does by sending a WRITE.
//   - A floor is a record that a token, and all lower ones, must never be used again for a range of pages.
//   - A window is a company's address range. Page numbers count from its start.
//
// # Lease states
//
//	          Granted              Revoke, Release, Expire            all dirty bytes are flushed
//	(none) ────────────▶ usable ───────────────────────────▶ closing ───────────────────────────▶ gone
//	                       │      fenced, Abandon, Drop, or replaced by a newer lease               ▲
//	                       └───────────────────────────────────────────────────────────────────────┘
//
// Only a usable lease serves reads, accepts fills and lets writes begin. A closing lease remains until its dirty bytes are
// flushed. Flushing continues after the lease has expired locally, because the company decides by the token whether a write is
// still allowed.
//
// # Invariants
//
//	CACHE1  Readers see a page's image only while its lease is usable and no write to the page is in flight (LEASE15, LEASE16).
//	CACHE2  An image is immutable; a change to a page creates a new image. Bytes copied from an image therefore show the page
//	    as it was when the image was looked up.
//	CACHE3  A read returns only bytes of a live allocation that were fetched or written. It never spans two allocations.
//	CACHE4  A read checks the clock after it copies the bytes, and succeeds only if the lease had not expired by then
//	    (LEASE11, LEASE12).
//	CACHE5  A fill is accepted only if its lease is still usable, and no write to the page began, ended, was absorbed or was
//	    flushed since the fill began (LEASE17). A fill never overwrites cached bytes.
//	CACHE6  A page with dirty bytes is never evicted. Clean pages are evicted in LRU order before the budget is exceeded. A fill
//	    that would still exceed the budget is discarded.
//	CACHE7  Once a token is revoked, released, expired or replaced, neither it nor a lower one is used again for its pages. This
//	    also holds if the grant arrives afterward, and for a lease that the revoked one had replaced.
//	CACHE8  At most one version of a page is being flushed at a time, so writes to the same bytes cannot be reordered.
//	CACHE9  While this node requests another lease, it absorbs no writes to the pages that the lease may cover, and none of them
//	    was dirty when the request was sent. If the outcome remains unknown, the existing leases on those pages stop absorbing
//	    writes, because the new lease may have ended them.
//	CACHE10 A byte whose line does not match its parity is neither read nor written back. A read of it misses, and the next fill
//	    replaces the page if it is clean. If the byte is dirty, its flush fails, which ends the lease and reports the loss.
//
// Check verifies the invariants that depend only on the current state.
//
// # Concurrency
//
// All methods are safe for concurrent use. Read takes no lock: it finds images through a three-level radix tree of atomic
// pointers. A read that spans pages looks up all of its images again after copying. If they are unchanged, they were all current
// at one instant. A write that spans pages hides all of them before it publishes the first. The cost of this design is that every
// write copies its page. The other methods share one mutex, and never wait for anything else.
//
// The package starts no goroutines and reads no clock. Callers pass the time as a CLOCK_BOOTTIME duration since an arbitrary
// start, as read by package internal/sys/boottime. A function takes a Clock instead if it matters when the clock is read.
//
// Next: package holder, which sends the messages.
package cache
