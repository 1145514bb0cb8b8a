// Package mapd serves the programs of one node: it answers their faults in shared memory, and keeps the cold parts of their private
// heaps on other nodes. It is a client of the cluster, in two processes beside the node's. docs/design/mapped-memory.md explains it.
//
//	program ──letters, faults──▶ worker ──links──▶ other workers
//	                              │  └──MAP, RENEW──▶ the leader of a company
//	                           keeper: has a copy of each descriptor, and starts the next worker
//
//	MAPD1  All that must not be lost is in files of which the keeper has a descriptor. A worker may be killed at any moment; one that
//	       meets an error which it cannot handle ends itself.
//	MAPD2  Programs use shared pages for at most usableLease after the last answered RENEW was sent. Then the worker freezes the memory.
//	       The keeper replaces a worker that is late with this, and the next one does it first.
//	MAPD3  A program has a memory for as long as it has the file open or mapped: a lock on the file says so, and no connection.
//	MAPD4  A shared memory that can no longer be served is cut to no bytes, so that each access is a SIGBUS. Its programs get a line.
//
// Packages swap and stash implement the paging of private heaps.
package mapd
