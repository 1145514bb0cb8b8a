// Package keyupdate computes the changes that depend on a key's present state: increments, and puts that keep the key's deadline.
// A company resolves each into a plain put while it applies the entry, so space accounting, watches and receipts need no case for
// them. A client uses [Add] for an increment in a transaction that reads the key.
//
//	KEYUPDATE1  An update sees the changes that precede it in its request.
//	KEYUPDATE2  A missing key counts as 0. Any value but an integer of 64 bits is refused, and so is a sum that overflows.
//	KEYUPDATE3  A put that keeps the deadline never creates a key. It would bring an expired key back, without a deadline.
//
// Replicas must agree on every result, and they store the refusals, so neither may change once it is released.
package keyupdate
