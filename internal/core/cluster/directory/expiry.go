package directory

import "dmalloc/message"

// CanExpire returns an error if the cluster's data format does not support keys with a deadline. They came with REAP, the
// operation that removes them.
func CanExpire(d *message.Directory) error {
	return supports(d, "expiring keys", rulesFor(d).lockTable)
}

// CanUpdateKeys returns an error if the cluster's data format does not support the items of message.UpdateFormat.
func CanUpdateKeys(d *message.Directory) error {
	return supports(d, "incrementing a key, or keeping or removing its TTL", rulesFor(d).wideTables)
}

// LargeTransactions describes what the formats before message.LargeTransactionsFormat lack.
const LargeTransactions = "transactions of more than 4096 checks and changes or 1 MiB"

// CanCommitLarge returns an error if the cluster's data format does not support LargeTransactions.
func CanCommitLarge(d *message.Directory) error {
	return supports(d, LargeTransactions, rulesFor(d).needs)
}
