// Package names is the client of the naming service, which maps names to the addresses of allocations. Programs call the
// methods of [NameClient] on a client.Heap.
//
// A company stores the names of its allocations, and the directory has an index of all names, so the two are in different Raft
// groups. A tag ties them together: an entry of the index is valid only while its company has the entry's tag. A lookup therefore
// reads the index and then checks the tag ([Ended]), and never returns the address of an allocation that has been freed. The client
// remembers recent entries as hints, so a repeated lookup needs only the check. Section 23 of package message and
// docs/design/names.md have the protocol.
//
// A named MALLOC creates the allocation and its name atomically. Clusters of format 5 have no tags, so there [Finish] adds
// the name in a second step, and frees the allocation if that fails.
package names
