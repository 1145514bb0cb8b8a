// Package leases decides which nodes may cache which pages of a company, and when a lease may be ended. docs/design/leases.md
// explains the whole design. Package cache is the holder's side, and packages lessor and holder send the messages.
//
//	            apply (every owner, no clock)                  the leader only (its clock, as an argument)
//	LEASE ────▶ Table.Grant ──▶ granted ─────────────────────▶ Timers.Granted
//	                        └─▶ conflict ────────────────────▶ Timers.ToRevoke ──▶ REVOKE to the holders
//	WRITE ────▶ Table.MayWrite, Table.Overlapping              Timers.Released ◀── their replies
//	EXPIRE ───▶ Table.End ◀─────────────────────────────────── Timers.ToExpire, Timers.Next
//	                      ───────────────────────────────────▶ Timers.Ended
//
// Terms: the holder is the node that has a lease. A session is one run of a node's process, and its number grows with each
// start. A token is the number that identifies a lease; the holder sends it with each write as a fencing token. A window is a
// company's address range. A TERM entry is the log entry in which a new leader records its term.
//
// Table is part of a company's replicated state. It depends only on the log, and stores durations rather than times.
//
//	LEASE1   A page has several leases only if all are shared, and at most one per node. A new lease replaces the old leases of
//	     the same node that it covers. It is never weaker than they are: it is not shorter, it is exclusive if one of them was,
//	     and it is write-back if one of them was. This is because the holder keeps using an old lease until it learns of the
//	     new one.
//	LEASE21  Tokens increase strictly, so each identifies one lease permanently.
//	LEASE22  All leases of a node belong to one session. A request from a newer session ends the leases of older ones.
//	LEASE23  A table holds at most MaxLeases leases, times the weight of its company (PACKING4). Beyond that, Grant returns Busy.
//
// Timers tracks expiry times for the leader. It times a lease from when this node applied the grant, which is after the holder
// started its timer, and it waits longer than the holder does (LEASE13). A new leader times the leases that it found in a
// snapshot from its own TERM entry. The rules tolerate clock drift of up to 1%. They rely only on the clocks of the holders and
// of the leader of the highest term, because the decisions of an earlier leader are rejected by their term (LEASE4).
//
// Queue holds the requests that wait for a lease to end, and serves conflicting ones in FIFO order. Two requests conflict if
// their pages overlap and at least one of them is exclusive. The later one then waits until the earlier one is done, so a shared
// lease cannot overtake an exclusive one. The queue holds up to MaxWaiting requests; further ones fail with Busy.
//
// Check verifies LEASE1 and LEASE21 to LEASE23. model_test.go explores every order of events in a small cluster that consists of
// the Table, the leaders' Timers, and holders that follow LEASE11 to LEASE16.
//
// Next: package company, which applies log entries to the table, and package cache, the holder's side.
package leases
