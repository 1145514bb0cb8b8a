// Package basis lets the sender of a request with an idempotency key carry what the directory would otherwise store for it.
//
// All attempts at such a request must use the same table definitions, and must not span a restore or a recovery. The directory can
// ensure that by storing the first attempt's lookups, which costs a log entry. A basis is the same information as a short text: the
// heap's generations, and the definitions of some tables. A node issues it, and the sender repeats it in every attempt.
//
//	directory ──Issue──▶ text ──▶ sender ──▶ each attempt ──Parse──▶ Basis ──Resolve──▶ Attempt ──With──▶ the request's context
//
//	BASIS1  A basis resolves to the same ID, types and slot map of a table on every node, even after the table has changed.
//	BASIS2  A basis does not resolve after a restore or a recovery.
//	BASIS3  The text is not trusted. An existing table resolves only to a definition that differs from its own in hints and age.
//	BASIS4  A basis that is renewed after a recovery keeps its tables, so attempts with either text recognize each other.
//
// The package sends nothing. Package web applies it to HTTP requests, and docs/design/idempotency.md explains the design.
package basis
