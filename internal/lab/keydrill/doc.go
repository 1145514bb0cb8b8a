// Package keydrill is the part of a drill that tests expiring keys, locks, listings, watches, exports and slot moves. Its clients
// use the Go API and share one table, whose slots move between companies throughout the drill.
//
//	keys          written by                           read by
//	e/…           expiry clients (expiry.go)           the same clients, watchers
//	l/…           ledger transactions (ledger.go)      listings, counts, exports, watchers
//	n             lock holders (locks.go)              the same clients, watchers
//
// Listings, counts and exports are checked at once. Everything else is recorded (history.go) and checked by pure functions after
// the faults (check_*.go), because only then is it known when which clock was wrong.
//
//	KEYDRILL1  A lock's tokens are unique and grow. A holder cannot write once a later token has been granted, so a counter that
//	    is read outside the transaction and written blindly loses no update, even if its holder was frozen in between.
//	KEYDRILL2  A key or a lock lasts until its latest deadline, and no read that starts after that deadline finds the key. Both
//	    hold within the injected clock skew. An earlier deadline has no effect after a rewrite or a renewal.
//	KEYDRILL3  A value that was seen to be gone never comes back, and the versions of a key grow.
//	KEYDRILL4  A listing, a count and an export each show one instant. Importing an export gives the same rows.
//	KEYDRILL5  A watcher sees no version go back and no false removal, even when it resumes at another node. It reaches the
//	    final state, which includes the expiry of keys that nobody reads.
//
// Goroutines: Start starts the watchers, which Finish or Abandon ends and waits for. Run starts the other clients and waits for
// them. Next: package drill, which injects the faults and gives the verdict.
package keydrill
