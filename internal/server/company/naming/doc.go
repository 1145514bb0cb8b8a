// Package naming is the name service: it keeps the names in the directory consistent with the allocations in the companies.
// Leaders run its steps, so a client that dies cannot leave one half done.
//
// A company stores the names of its allocations, each with a tag that it never reuses. The directory has an index of all names, and
// makes them unique. An entry of the index counts only while its tag is live.
//
// A tag is a number. It is pending until the directory has accepted the name, then live, and ends when the name is removed or the
// allocation is freed. An entry from data format 5, which had no tags, has tag 0 until it is adopted: given a tag. Such entries come
// from old data directories and from restores of old snapshots.
//
//	new name   company: issue a pending tag ──▶ directory: add the entry ──▶ company: confirm or reject, and store the answer
//	removal    directory: select the entry ──▶ company: end the tag ──▶ directory: purge the entry
//	free       company: end the tag ──▶ directory: purge the entry ──▶ company: forget the tag
//	restore    company: list the live tags ──▶ directory: add their entries
//	recovery   company: reject the pending tags, list the live ones ──▶ directory: add their entries
//
//	NAMING1  A tag becomes live only after the directory has added its entry.
//	NAMING2  An entry is purged only after its company has reported that the tag has ended.
//	NAMING3  Each step names the company's generation, so it has no effect after a restore.
//	NAMING4  Once the directory has loaded a recovered company's names, only a request to the new generation adds one.
//
// MALLOC, FREE and transactions pass through this package only because they may create or end a name: see [Server.CompleteName]
// and [Server.ReleaseNames]. It does not allocate or free anything, and passes a request without names on unchanged.
// node/paths.go lists all stages of these requests.
//
// Every step may be repeated, and may run on several nodes at once. naming.go has the steps, which keep no state. [Server] runs
// them around the requests that create or end names, in a bounded number of goroutines, and its Sweep finishes what
// earlier leaders left. docs/design/names.md explains the design. Next: package directory, which stores the index.
package naming
