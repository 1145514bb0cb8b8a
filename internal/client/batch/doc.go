// Package batch sends many independent operations in few requests. Section 25 of package message has the protocol.
//
//	elements ─▶ rounds without conflicts ─▶ requests by company ─▶ skipped elements, as single requests
//
// A company serves only the simple cases of a batch, so every refusal and every special case takes the same path as it does
// outside a batch.
//
// Under an idempotency key, each request and each single operation has a client ID of its own, derived from the key and the index
// of its first element. A retry must therefore divide the elements in the same way: the division may depend on the arguments and
// on pinned lookups, but on no cache.
package batch
