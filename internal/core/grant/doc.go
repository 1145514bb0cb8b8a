// Package grant decides which node has which page of a shared memory: one writer or many readers a page. It has the three
// parts of the protocol, and none of their sockets, files and clocks. docs/design/mapped-memory.md explains the whole.
//
//	the log (Step)        members, epoch, and which units are lent
//	   ▲ lend, save, return
//	Home ◀── Want ── Holder ◀── Bytes ── Holder
//	   └──────────────── Give ─────────────▲
//
// Whatever goes wrong, the cure is a new epoch: each Holder reports its table, and a new Home goes on from the reports.
//
//	GRANT1  A page is exclusive at one node and absent at all others, or all its valid copies are equal.
//	GRANT2  Nodes have copies only of lent units, and write only to units that are lent to write.
//	GRANT3  A Holder gives a page up in this order: protect, copy, note it in the table, punch, send. Its table is true
//	        after each of these, so a process that is killed between two loses nothing.
//	GRANT4  The giver keeps a spare of a page until the home says that the page has arrived.
//	GRANT5  Stamps grow over all epochs. A copy had the newest bytes at the time of its stamp.
//	GRANT6  A page without a valid copy goes on from a spare or from the log only if no absent member can have newer
//	        bytes. Otherwise it is lost, until the member is back or somebody accepts.
//	GRANT7  Messages and steps of another epoch count for nothing.
//	GRANT8  A resize starts a new epoch. The units that it removes, shortens or regroups are not lent at that moment.
//
// The caller keeps two promises. Within an epoch, messages from one node to another arrive in order, and none arrives behind
// a lost one. A Holder is frozen before the log takes its node for absent.
package grant
