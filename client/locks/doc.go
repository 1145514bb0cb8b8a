// Package locks is the client of named locks with fencing tokens.
//
// A lock is an expiring key in a system table, and its token is the key's version:
//
//	acquire   CHANGE: the key does not exist; set it with a TTL
//	renew     CHANGE: the key has the token's version; extend it, which keeps the version
//	release   CHANGE: the key has the token's version; remove it
//	require   one more check in a transaction: the key has the token's version
//
// The table has a reserved ID and no entry in the directory, so nothing has to create it, and `kv` cannot reach it. All its keys
// are in company 1 (a shard, replicated by one Raft group), which gives three properties:
//
//   - Tokens grow. A company's versions never decrease, and a restore or a recovery renews them all.
//   - A transaction's home is its lowest company. So the token is checked by the log entry that commits the transaction, and no
//     prepared transaction delays a renewal, a release or an expiry.
//   - One scan lists the locks as of one instant.
//
// The waiters of one client form a queue for each lock (queue.go). Only the first of them sends requests. The leader queues a
// request briefly, to grant it together with the release (package lockqueue). After that, the change feed says when to try again.
// A [Handle] renews a lock and knows for how long it is safe to use (handle.go).
//
// An acquisition is one call of AcquireLock. It is keyed if it has an idempotency key. Several attempts at a keyed acquisition
// may then run at once, in different processes, and all of them must have the same outcome (acquire.go). Times are measured as
// uptime, on a clock that keeps running while the machine is suspended (package boottime).
//
// In the code, scope.Refuse fails if the context carries a transaction or a snapshot. Only RequireLock takes part in a
// transaction. The other calls are refused in one: by the request layer when they send a message, or by their own call of
// scope.Refuse.
//
// The package runs one goroutine for each renewal in progress, and one for each acquisition that was given up with an unknown
// outcome. [Close] waits for them.
package locks
