// Package mapd is the paging daemon for the programs of one node. It handles their page faults in shared memory, and evicts the
// cold pages of their private heaps to other nodes. It is a client of the cluster, and runs as two processes next to the node: a
// worker and its supervisor. docs/design/mapped-memory.md explains the design.
//
//	program ──requests, faults──▶ worker ──links──▶ other workers
//	                               │  └──MAP, RENEW──▶ the leader of a company
//	                           supervisor: holds a duplicate of each descriptor, and restarts the worker
//
// Package coherence implements the coherence protocol for shared pages. This package connects it to userfaultfd (claim.go), to the
// other workers (link.go) and to the company's log, which records the members of a mapping and their leases (member.go).
//
//	MAPD1  All state that must survive a crash is in files that the supervisor holds open. A worker may be killed at any moment,
//	       and exits on any error that it cannot handle.
//	MAPD2  Programs may access shared pages for at most usableLease after the last successful RENEW was sent. The worker then
//	       freezes the memory, which revokes their access. If it is late, the supervisor replaces it, and the new worker freezes
//	       the memory first.
//	MAPD3  A program uses a memory for as long as it has the file open or mapped. A lock on the file shows this, not a connection.
//	MAPD4  A shared memory that can no longer be served is truncated to zero bytes, so every access raises SIGBUS. Its programs
//	       get a message on their standard error.
//	MAPD5  With Config.Outlive, mapd exits only when no program on any node depends on it, including a job's ranks. If its node stays
//	       down for orphanTime, it hands over the pages that it stores for other nodes.
//	MAPD6  A program that holds a robust mutex or a flock is killed before another node can take the lock over: fenceTime after its
//	       node sent the last successful RENEW, or when the node leaves. Other nodes wait for fenceTime after the member has expired.
//
// Packages swap and stash implement the paging of private heaps.
package mapd
