// Package mapped is the control plane of distributed shared memory: it creates, lists and ends the mappings through which
// programs access an allocation with ordinary loads and stores. Programs call the methods of [MapClient] on a client.Heap.
//
// Page data passes through this package only if a client accesses the heap of `dmalloc run --threads` ([FindSparse]).
// Package client/mem maps the memory into a process, and each node's mapd daemon moves pages between nodes.
// The state of a mapping is replicated: each transition is one MAP entry in the log of the
// allocation's company ([MapStep]), so a mapped allocation must be stored in a single company.
//
// Listings combine that state with the reports of the daemons. The reports are not taken at one instant, and those of
// unreachable nodes are missing. docs/design/mapped-memory.md has the design.
//
// # Terms
//
//   - A member of a mapping is a node whose programs have mapped it. One member, the home, tracks where the pages are.
//   - A unit is a group of pages that the company lends to the home. It is unsaved if programs may have changed it since the log
//     last stored it.
//   - A mapping is attended while some member is present. The unsaved units of an unattended mapping are lost.
//   - A scratch mapping is the heap of a parallel program, which snapshots omit.
//   - A private heap is the memory of one program that `dmalloc run` pages to the cluster. Only its node's daemon knows it.
//   - A listing (package listing) in the context means that the caller accepts a partial result. Its methods Skip and OmitNode
//     record the companies and nodes that are left out, and Skip reports whether that is allowed.
package mapped
