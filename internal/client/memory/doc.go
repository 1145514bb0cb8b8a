// Package memory allocates, frees, reads and writes the memory of a heap. It implements the memory methods of client.Heap, which
// documents them. Batches, leases, shared memory and transactions build on it.
//
// The common case of each operation is a single message, which it passes to package rpc:
//
//	alloc.go    Malloc   chooses a company (freespace.go), and sends MALLOC
//	            Free     sends FREE to the company of the address
//	access.go   ReadAt, Write, CompareAndSwap, FetchAdd   find the company of the bytes (locate.go), and send one message
//
// For example, these are the steps of `m 100`, all in alloc.go:
//
//  1. Client.allocate first offers the request to package runs, which has blocks only if the cluster was started with --runs.
//  2. Client.askNextCompany picks a company that seems to have the space, and Client.mallocAt builds a MALLOC.
//  3. rpc.Client.DoMovable sends it. See "The path of a request" in that package.
//  4. Client.mallocAt updates the estimate of free space, and returns the address from the reply. After OutOfMemory, the search
//     continues with the next company.
//
// The other files are for the other cases:
//
//	spanning.go              an allocation in several companies, made with a two-phase commit
//	keyed.go, referral.go    an allocation under an idempotency key
//	named.go                 an allocation with a name
//	reserv*.go               the allocations of a transaction
//	transfer.go, large*.go   reads and writes that need several messages; bounds.go and layout.go serve them
//	sparse*.go               the memory of programs that run with --threads
//	scope.go                 a context that carries a transaction or a snapshot
//	list.go, lastknown.go    the list of allocations
//
// # Terms
//
//	spanning         of an allocation: it has blocks in several companies. Its block list says where each block is.
//	backing address  the address of a block's bytes within the company that stores them (message.Block.Behind)
//	home company     the company that has the first block of an allocation
//	packed           of a cluster: companies on the same hosts are filled one after another
//	tag              the number that ties a name to one allocation
//
// Company 0 is the directory, so Companies[1:] are the companies that store the heap.
package memory
