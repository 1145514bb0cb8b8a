// Package names is the client of the naming service, which maps names to the addresses of allocations. Programs call the
// methods of [NameClient] on a client.Heap.
//
// A company stores the names of its allocations, and the directory has an index of all names, so the two are in different Raft
// groups. A tag ties them together: an entry of the index is valid only while its company has the entry's tag. A lookup therefore
// reads the index and then checks the tag, and never returns the address of an allocation that has been freed. The client
// remembers recent entries as hints, so a repeated lookup needs only the check. Section 23 of package message and
// docs/design/names.md have the protocol.
//
// A named MALLOC creates the allocation and its name atomically.
//
// # Terms
//
//   - An entry (message.Name) is one row of the index: a name, an address and a tag.
//   - A tag is a number that identifies one use of a name. The allocation's company issues it, and never reuses it. A tag is live
//     while the allocation has the name, and has ended once the allocation is freed or the name is removed. It is undecided while
//     the name is being created, or while a prepared transaction may free the allocation.
//   - An entry is untagged (its Tag is 0) if it was created in data format 5, and has not been adopted yet. It is valid
//     without a check.
//   - A reference (message.Reference) is the result of a lookup: the address, and what a later request needs to have the company
//     check that the allocation still has the name.
//   - The home of an entry is the company that contains its address.
//   - The directory is reindexing after a restore or a recovery, until it has loaded the names from the companies again.
//   - A request is keyed if it has an idempotency key.
//   - A command is one operation of the user, which may send several requests. Its context records the names that it has looked
//     up (package byname), so that its later requests can have them checked.
//   - A company's generation grows when it is restored or recovered. Tags are comparable only within one generation.
package names
