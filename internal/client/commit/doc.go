// Package commit applies the encoded parts of a transaction atomically. A part is all checks and changes for one company.
//
// [Transaction.Commit] has three forms:
//
//   - With one company, a single CHANGE validates and applies the part. If there are only checks, a LOOK validates them without
//     a log entry.
//   - With several companies and only checks, rounds of LOOK validate them.
//   - Otherwise it is a two-phase commit. The home company, which has the lowest ID, is the coordinator. The others get PREPARE,
//     then the home decides with a CHANGE, and then the others get COMMITPREPARED.
//
// [Once] retries a transaction that must be applied at most once even if its caller repeats it, such as one with an idempotency
// key. Nodes finish the transactions of clients that have gone silent with [Settle] and [Conclude].
//
// The package does not build parts: packages client, kv and memory do.
package commit
