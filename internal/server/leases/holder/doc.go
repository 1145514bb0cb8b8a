// Package holder implements a lease-based page cache, with write-through and write-back, and an allocator of
// preallocated blocks. Both let a node serve requests without asking a company's leader, using rights that the company
// has granted to the node's session (one process of the node). Package lessor is the leader's side of leases.
//
// # Terms
//
//   - A token is the number of a lease. The company fences (rejects) a write whose token names a lease that has ended.
//   - To absorb a write is to apply it only to the cache, which makes its bytes dirty. A piece is a range of dirty bytes that is
//     flushed, or written back, with one WRITE. An absorbed write is lost if its lease ends before it has been flushed.
//   - A run is a batch of blocks of one size that a company has reserved for this node. The node may hand out (allocate) those
//     that the company has opened. It later claims them, which tells the company that they are in use. To settle a run or a
//     session is to return its unused blocks.
//   - A TELL request asks this node to claim the blocks that it has handed out.
//
// # Page cache
//
// [Holder] handles every READ, WRITE, CAS and ADD that reaches the node. If it has no lease on the pages, it passes the
// request to Host.Submit. Otherwise (readwrite.go):
//
//	read           cache hit ─▶ reply; on a miss, first fetch the pages with the lease's token
//	write-through  leader's log, with the token as a fence ─▶ cache ─▶ reply
//	write-back     cache ("absorb") ─▶ reply; the log follows on SYNC, RELEASE, REVOKE, eviction or expiry
//
// holder.go acquires and releases the leases, and package cache decides what may be served. docs/design/leases.md has
// the rules. This package upholds the following:
//
//   - It confirms a REVOKE only when nothing under the lease is dirty or in use (NODE3, LEASE15).
//   - It updates the cache only from responses that it can place in the order of the log (NODE4, writeThroughOnce).
//   - It absorbs a write at most once, and only in the session that the write names (dedup.go).
//   - It writes dirty pages back before it requests a lease that may replace theirs (LEASE18).
//   - It logs absorbed writes that are lost, and reports them to the next SYNC or RELEASE, even after a crash (losses.go).
//
// # Preallocated blocks
//
// [Allocator] obtains runs of small blocks with one log entry each, and hands the blocks out locally (allocator.go).
// It records each block in a file before it replies (RUN2, runfile.go), so that after a crash the next process can
// return exactly the unused blocks (RUN5). Package prealloc decides what to request, and docs/design/preallocation.md has the rules.
//
// # Goroutines and shutdown
//
// The holder has one loop with its write-backs, and one goroutine for each request that waits for a leader. The
// allocator has one loop, one task that settles earlier sessions, one goroutine for each run and size with a request in
// flight, and one for each pending TELL. Requests beyond maxInflight and maxTells get Busy.
//
// A node that stops calls [Holder.ReleaseAll] and [Allocator.EndSession] before it cancels its context, because both
// must reach the leaders. It calls [Allocator.Close] after its goroutines have ended.
package holder
