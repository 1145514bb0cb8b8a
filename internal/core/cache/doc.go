// Package cache is the holder's side of leases: the leases that this node has, the pages that it keeps under them, and the
// bytes of those pages that it may answer without asking anybody. docs/design/leases.md has the rules LEASE11 to LEASE17.
// Package lease is the leader's side.
//
//	Ask ─▶ Asked ─▶ pieces ─▶ LEASE           absorbed writes are written back before another lease is asked for
//	LEASE answered ─▶ Granted ─▶ Answered     Read ─▶ bytes, or a miss: ask the leader
//	miss ─▶ Want ─▶ READ ─▶ Filled            (no lock: see below)
//	WRITE, CAS, ADD ─▶ Begin ─▶ log ─▶ End    write-through: the page is hidden in between
//	WRITE ─▶ Absorb                           write-back: the copy only
//	Flush NextFlush ─▶ WRITE ─▶ Flushed       absorbed writes go to the log, under the lease's token
//	REVOKE ─▶ Revoke ─▶ pieces ─▶ Flushed … Gone ─▶ answer       Release, Expire likewise
//
// # Life of a lease
//
//	          Granted              Revoke, Release, Expire            nothing is dirty any more
//	(none) ────────────▶ usable ───────────────────────────▶ closing ───────────────────────────▶ gone
//	                       │      fenced, Abandon, Drop, or a newer lease in its place              ▲
//	                       └───────────────────────────────────────────────────────────────────────┘
//
// Only a usable lease answers reads, takes fills and lets writes begin. A closing one waits until its dirty bytes are written
// back. It goes on trying after its time is over, because the token decides whether the write is still allowed.
//
// # What holds
//
//	CACHE1  Readers see an image of a page only while its lease is usable and no write of the page is under way (LEASE15, LEASE16).
//	CACHE2  An image never changes; a page that changes gets a new image. So a copy of an image shows the page as it was at
//	    the moment at which the image was found.
//	CACHE3  An answer has only bytes of a live allocation that were fetched or written. It never spans two allocations.
//	CACHE4  The clock is read after the bytes were copied. They are answered only if the lease had not ended by then
//	    (LEASE11, LEASE12).
//	CACHE5  A fill is kept only if its lease still stands, and no write of the page began, ended, was absorbed or was written
//	    back since the fill was asked for (LEASE17). A fill never replaces bytes that are there.
//	CACHE6  A page with dirty bytes is never evicted. Clean pages are evicted before the budget is exceeded, the least
//	    recently used first. A fill that would exceed the budget all the same is not kept.
//	CACHE7  When a token was revoked, given back, expired or replaced, neither it nor a smaller one is used again for its
//	    pages. That holds also if the answer that grants it comes later, and for a lease that the revoked one had replaced.
//	CACHE8  At most one version of a page is on its way to the log, so writes of the same bytes cannot overtake each other.
//	CACHE9  While this node asks for another lease, it absorbs nothing on the pages that the lease may cover, and nothing was
//	    dirty there when the request left. If the outcome stays unknown, the leases on those pages absorb nothing any more:
//	    the new lease may have ended them.
//
// Check verifies those that can be seen from the state.
//
// # Who may do what at once
//
// Any goroutine may call any method. Read takes no lock: a table of three levels of atomic pointers leads to the images. A read
// that spans pages looks up all images again after copying. If they are the same, there was a moment at which all were current.
// A change of several pages hides all of them before it shows the first. All other methods hold one mutex and never wait. The
// price is that a write copies its page.
//
// The package starts no goroutine and reads no clock. Time is an argument: what CLOCK_BOOTTIME has counted since some start, as
// package internal/sys/boottime reads it. Where a function takes a Clock, the moment of reading matters.
//
// Next: package holder, which sends the messages.
package cache
