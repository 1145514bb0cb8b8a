// Package removal removes a range of a table's keys outside a transaction.
//
// A range is removed page by page: the client lists a page, and sends each company its keys in batches. So the removal is not
// atomic, but it removes every key that existed when it began.
//
// Under an idempotency key the directory stores the result, and an attempt that finds one stops. An attempt that was delayed must not
// remove what the caller wrote after another attempt had answered. So it lists a key, then looks for the result, and then removes
// only the version that it listed.
package removal
