// Package lease decides which node may keep copies of which pages of a company, and when that right may be taken away.
// docs/design/leases.md explains leases as a whole. Package cache is the holder's side, and packages lessor and holder
// send the messages.
//
//	            apply (every owner, no clock)                  the leader only (its clock, as an argument)
//	LEASE ────▶ Table.Grant ──▶ granted ─────────────────────▶ Watch.Seen
//	                        └─▶ against others ──────────────▶ Watch.Ask ──▶ REVOKE to the holders
//	WRITE ────▶ Table.Writes, Table.Over                       Watch.Consent ◀── their answers
//	EXPIRE ───▶ Table.End ◀─────────────────────────────────── Watch.Ripe, Watch.Next
//	                      ───────────────────────────────────▶ Watch.Ended
//
// Table is a part of a company's state. Equal entries make equal tables, and a table knows only durations, not times.
//
//	LEASE1   A page has two leases only if both are shared, and a node has at most one lease on a page. A new lease replaces
//	     the old leases of its own node that lie inside it. It is never weaker than they are: not shorter, not shared where
//	     one was exclusive, not without write-back where one had it. The reason is that the holder goes on using the old
//	     lease until it hears of the new one.
//	LEASE21  Tokens grow, and each names one lease for ever.
//	LEASE22  A node has leases of one session only: a lease of a newer session ends those of older ones.
//	LEASE23  There are at most MaxLeases. Beyond them Grant says Busy.
//
// Watch is the leader's view of time. It counts a lease from the moment at which this node applied it, which is later than the
// moment from which its holder counts, and it counts for longer than the holder does: LEASE13. A new leader counts the leases
// that it finds from its own TERM entry on. The rules allow clocks to go wrong by 1 % at most. They rely only on the clocks of
// the holders and of the leader of the newest term: what an earlier leader decides is refused by its term (LEASE4).
//
// Queue holds the requests that wait for a lease to end, and serves them in the order in which they came. That matters where
// two of them cannot have their pages at once: the pages overlap, and one of the two would write. Then the second waits until
// the first is done, and a shared lease does not overtake an exclusive one. The queue holds MaxWaiting; further requests get Busy.
//
// Check verifies LEASE1 and LEASE21 to LEASE23. model_test.go tries every order of events of a small cluster against the
// table, the watch and a holder that keeps LEASE11 to LEASE16.
//
// Next: package company, which applies the table, and package cache, the holder's side.
package lease
