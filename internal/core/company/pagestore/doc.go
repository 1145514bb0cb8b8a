// Package pagestore stores the bytes of a company's address window in sparse, copy-on-write pages of 4096 bytes. It knows nothing
// about allocations.
//
//	top:    [ chunk | - | chunk | … ]              a pointer for each 2 MiB of the window
//	               \
//	chunk:  [ group | group | … ]                  16 groups, each for 32 pages
//	            \
//	group:  [ page | page | … ]                    the pages that exist, each with a checksum for every 512 bytes
//	            \
//	data:   4096 bytes, at least one of them not zero
//
// Taking a snapshot costs O(1): it only starts a new generation, and shares all data with the store. The next write to a chunk of
// an older generation copies the chunk and one group, and the first write to a shared page copies the page. Another goroutine can
// therefore read a snapshot for any length of time while the store changes.
//
// Pages are allocated on the Go heap, or in an Arena passed to New. The garbage collector does not manage an arena's pages, so
// the package tracks them (arena.go): ending a snapshot returns the pages that nothing else references.
//
//	PAGESTORE1  A page exists if and only if one of its bytes is not zero. The set of pages therefore depends only on the contents of
//	    the store, not on the writes that produced them.
//	PAGESTORE2  Nothing that a snapshot can reach is ever modified.
//	PAGESTORE3  Resident is the total size of the existing pages, in bytes.
//	PAGESTORE4  A page is returned to its arena once, when neither the store nor a live snapshot can reach it.
//	PAGESTORE5  No answer depends on a flipped bit, and no change gives one a valid checksum. A method that meets one calls
//	    integrity.Fail.
//
// Next: package company (internal/core/company).
package pagestore
