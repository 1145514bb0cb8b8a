// Package fence refuses the requests that a company would answer wrongly, because the request or the company is out of date. The
// checks run on the node, before the log, so they apply to every client.
//
// The node calls [Guard.Admits] for every request to a heap company, just before it reads or proposes. If the request uses a table
// that the node does not know, the guard fetches the directory first, and the node then serves the request again from the start
// ([MayServeAgain]).
//
// These terms recur:
//
//	fence             a number that a restore changes; a request carries the one in the directory with which its client planned it
//	marker            a special key of a table in a company, which says that the table is dropped or read-only
//	placement record  a special key of a table in a company, which the moves of its slots update
//	surplus           the slots that a recovered or restored company may still store, although it has given them away
//	generation        a counter of a company that each restore or recovery raises; a company of generation 0 was never rolled back
//	repair            the removal of the keys in a company's surplus
//
//	FENCE1  A request that was planned before the last restore, or after one that a rollback has undone, is refused with Stale.
//	FENCE2  A key whose table or type does not exist is refused with Missing.
//	FENCE3  A company that has been rolled back serves no key that it may have given away, until it has been repaired.
//	FENCE6  A leader whose company has marked a table as dropped finishes the drop, unless the client does.
//	FENCE7  The leader of a recovered or restored company deletes the keys of tables that no longer exist, and no others.
//	FENCE8  A leader whose company's read-only marker disagrees with a namespace's pager corrects it, unless the client does.
//	FENCE9  The directory's leader deletes the chunks of content-addressed tables that belong to no value and no active upload.
//
// Checking a put or a get allocates nothing. One goroutine searches for unfinished work, and one for unused chunks. Each piece of
// work and each running repair has another. Next: internal/client/rpc/fence.go, the client's part of FENCE1, and package slots.
package fence
