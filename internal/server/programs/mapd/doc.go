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
// # Terms
//
//   - A memory is this node's state of one shared memory. Its pages are in a memory file, the pages file, which programs map.
//   - A mapping is the record of a shared memory in the Raft log of its company ("the log"). Its token is a number that tells it
//     from other mappings of the same address. Its members are the nodes that use it, and each holds a lease that it must renew.
//   - An epoch is a period in which a mapping's members do not change. Every failure is handled by starting a new epoch.
//   - The home is the member that tracks which nodes have each page. The holder (coherence.Holder) manages this node's pages.
//   - A spare is a backup copy of a page, which programs cannot access.
//   - A page is lost if its newest version may be on a member that has failed. To accept the loss is to continue with an older
//     one.
//   - A claim is one program's reference to a memory: its open file, and its mmap of that file.
//   - A handle is a descriptor that shm_open returns. It refers to the inode file, which has a memory's attributes but no pages.
//   - A pin keeps pages on this node for a short time, by delaying the requests of other nodes.
//   - To freeze a memory is to revoke the programs' access to all its pages. To fence is to kill the programs that hold its
//     locks.
//   - The board (package board) is memory that mapd shares with its programs. It shows which threads sleep or hold mutexes.
//   - A job is a parallel program of `dmalloc run -n`, and its processes are its ranks. Its heap consists of scratch mappings,
//     whose pages are saved to the log only on request.
//   - A sparse mapping is the heap of a job with --threads. Its pages are charged when touched, and never saved (sparse.go).
//     Clients of the cluster read and write them through the home (sparse_access.go).
//   - A mailbox is a socket through which a rank exchanges datagrams with the other ranks of its job (mailbox.go).
//   - A session is one run of the supervisor. A node whose session has changed has lost all pages that it had.
//
// Programs send their requests over the control socket. Package ctlsock lists the operations, and the meaning of their Args.
//
// # Invariants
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
