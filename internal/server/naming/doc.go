// Package naming is the name service: it keeps the names in the directory consistent with the allocations in the companies.
// Leaders run its steps, so a client that dies cannot leave one half done.
//
// The directory makes names unique. A company ties a name to one allocation with a tag, which it never reuses and which ends when
// the allocation is freed. An entry of the directory counts only while its company has the tag.
//
//	named malloc   company: prepare ──▶ directory: add the entry ──▶ company: confirm or reject, and store the answer
//	name           company: issue a tag ──▶ directory: add the entry
//	free           company: end the tag ──▶ directory: purge the entry, which has stopped counting already
//
//	NAMING1  The directory decides on a pending allocation once, whichever leaders ask it.
//	NAMING2  An entry is purged only after its company has reported that the tag has ended.
//	NAMING3  Each message to the directory names the company's generation, so it has no effect after a restore.
//
// Every step may be repeated, and may run on several nodes at once. naming.go has the steps, which keep no state. [Server] runs
// them around the requests that create or end names, in a bounded number of goroutines, and its Sweep finishes what
// earlier leaders left. docs/design/names.md explains the design. Next: package directory, which stores the entries.
package naming
