// Package lockqueue hands a busy lock to its next holder in the log entry that releases it.
//
// A waiter that learns of a release from the change feed needs a second entry. So a client lets the leader delay its acquisition
// briefly (message.LockRequest), and the leader proposes the oldest such request directly after the release:
//
//	waiter ── acquire ──▶ queue ──┐
//	holder ── release ────────────┴──▶ one entry: release, acquire ──▶ both replies
//
// [Queue.AwaitTurn] is the stage that does this. Every change of a table passes it, but it looks only at those of locks.
//
// A request whose time is up is proposed anyway. The company refuses it, and its client turns to the feed. A long wait therefore
// costs nothing, and a client that has been dead for longer than maxDelay cannot get a lock.
//
//	LOCKQUEUE1  The queue only delays requests, as a network might. The company decides them, so tokens, deduplication and mutual
//	    exclusion do not depend on this package, and a new leader needs none of its state.
//	LOCKQUEUE2  A check of a lock is proposed once the earlier acquisitions are answered. That is how a client withdraws one.
//	LOCKQUEUE3  Clients outside the queue get their chance. A release leaves the lock free for a moment if an acquisition has been
//	    refused since the last one, and after longestStreak handovers. Only a request that allows no delay can take it then.
//
// Goroutines: one for each lock with queued requests, and one for each check that waits. Next: package locks, the client.
package lockqueue
