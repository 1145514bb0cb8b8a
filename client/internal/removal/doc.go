// Package removal removes a range of a table's keys outside a transaction.
//
// It works in parts, so the removal is not atomic, but it removes every key that existed when it began. For each part, the companies
// return a digest of their keys and versions, and then delete the part by themselves if that digest still holds. If it does not, or
// if the cluster's format lacks that operation, the client lists the part and sends each company its keys in batches.
//
// Under an idempotency key the directory stores the result, and an attempt that finds one stops. An attempt that was delayed must not
// remove what the caller wrote after another attempt had answered. So it reads a part, then looks for the result, and then removes
// only the versions that it read.
package removal
