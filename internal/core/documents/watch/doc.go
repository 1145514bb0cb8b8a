// Package watch is the state machine of a client's watches on documents. It decides which events each watcher gets, and which
// requests are needed to produce them. It does no I/O: package client sends the requests to the companies' owners and passes in
// the replies.
//
//	FEED ───────▶ Begin, Heard ─┐             ┌─▶ Next: a watcher's events
//	GET, REFRESH ▶ Got, Checked ┴─▶ copies ───┴─▶ Reads, Checks: requests to send
//
// # Terms
//
//   - copy: the locally cached state of one document, which all of its watchers share.
//   - item: one watcher's subscription to one document.
//   - rev: a document's version. An index is a position in its company's Raft log.
//   - feed: a company's stream of changes. Its cursor is the index up to which it has been received.
//   - read, check: a request for a whole document, and a cheaper one that asks only whether a rev is still current
//     (revalidation).
//   - fresh: known to be current.
//   - read window: the limit on the documents that are being read for one watcher. An item that must wait for it is parked.
//   - loss: versions of a live document that a leader had acknowledged from memory, and that its successor does not have.
//
// # Invariants
//
//	WATCH1  A watcher sees increasing revs of a document. It may skip states, but never the last one.
//	WATCH2  Every event shows a state that the company had: an edit appears entirely or not at all, and is never retracted.
//	WATCH3  A document is read after its company's change feed has started, so no change is missed in between.
//	WATCH4  All watchers of a document share one copy and its reads. No more requests are sent once the last one has left.
//	WATCH5  A slow watcher has one pending event per document, the newest, and delays no other watcher.
//	WATCH6  Copies use at most Limit bytes. Unwatched copies are evicted first, oldest first.
//	WATCH7  With a custom pager, a watcher's first fresh state was read or revalidated after the pager had supplied the document.
//	WATCH8  A copy may rest for months on a node that serves browsers. Its content is therefore checked before a new watcher gets
//	    it, and before a change is derived from it. Damaged content is read again.
//
// A Board is not safe for concurrent use. Next: watch.go of package client/documents, which drives it.
package watch
