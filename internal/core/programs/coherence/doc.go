// Package coherence is the coherence protocol of shared memory: each page has a single writer or multiple readers. The package
// holds the protocol's three state machines, and has no sockets, files or clocks. docs/design/mapped-memory.md describes the
// whole design.
//
//   - [Step] updates the replicated state of a mapping in its company's Raft log: the members (the nodes that map it), the
//     epoch, and which units (groups of pages) are lent to the members for reading or writing.
//   - [Home] runs on one member. It tracks which nodes hold each page, and serializes their requests.
//   - [Holder] runs on every member. It manages that node's copies of the pages.
//
// A page fault takes this path:
//
//	the log (Step)
//	   ▲ lend, save, return
//	Home ◀── Want ── Holder ◀── Bytes ── Holder
//	   └──────────────── Give ─────────────▲
//
// Terms:
//
//   - A member is present while its Mapper.Left is 0. It becomes absent when its lease expires, but may then still have pages.
//   - A copy of a page is valid if programs may read it. It is either shared (read-only) or exclusive (writable).
//   - A spare is a backup copy of a page that programs cannot access. To revive a spare is to make it a valid copy again.
//   - A stamp is a logical timestamp: an epoch and a counter. A unit's Floor is the stamp at which it was lent for writing.
//   - To punch a page is to revoke all access to it and discard its contents.
//   - A recall asks the home to give units back to the log, because a client's request needs them.
//   - A scratch mapping is the heap of a parallel program. A unit of it is blank if the log has only zeros for it.
//   - A sparse mapping is a scratch mapping that the log stores nothing of. A page of it is blank if no node has it.
//   - mapd is the daemon that runs this protocol on each member.
//
// Every failure is handled by starting a new epoch. Each Holder reports its page table, and a new Home rebuilds its state from
// the reports.
//
//	COHERENCE1  Either one node has a page exclusively and no other node has it, or all valid copies of the page are equal.
//	COHERENCE2  Nodes hold copies only of lent units, and write only to units that are lent for writing.
//	COHERENCE3  A Holder gives up a page in this order: write-protect, copy, update the table, punch, send. The table is accurate
//	        after each step, so no data is lost if the process is killed between two steps.
//	COHERENCE4  The sender of a page keeps a spare until the home confirms that the page has arrived.
//	COHERENCE5  Stamps increase, also across epochs. A copy was up to date at the time of its stamp.
//	COHERENCE6  A page without a valid copy is recovered from a spare or from the log only if no absent member can have a newer
//	        version. Otherwise the page is lost until that member returns or a user accepts the older version.
//	COHERENCE7  Messages and log steps from another epoch have no effect.
//	COHERENCE8  A resize starts a new epoch. The units that it removes, shortens or regroups are not lent at that moment.
//	COHERENCE9  The version that replaces a lost page has all writes of the present members that set KeepSpares. A lock in the page
//	        therefore never forgets a holder that is alive.
//	COHERENCE10 A sparse mapping takes time and memory only for the pages that have been touched. The home grants a blank page
//	        only within its quota. Once a Discard is answered, no node has a copy or a spare of what the pages contained.
//
// The caller must guarantee two things. Within an epoch, messages from one node to another arrive in order, and none is
// delivered after a lost one. A Holder is frozen before the log marks its node as absent.
package coherence
