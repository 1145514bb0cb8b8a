// Package leases is the client of page leases: time-limited, fenced rights of a node to cache part of the heap. Programs call
// the methods of [LeaseClient] on a client.Heap.
//
// The lease belongs to the user's node (the holder), not to the client. LEASE, RELEASE and SYNC go only to the holder, which
// forwards them to the company's leader. The client remembers each lease in a [Cache], and its request path (internal/client/rpc/holder.go)
// sends reads and writes inside a cached lease to the holder first.
//
// The cache is only a routing hint. The holder and the leader decide who may answer, so a stale entry costs a redirect and
// never yields stale data. An entry expires by the client's clock, counted from before the lease was requested.
// docs/design/leases.md has the protocol and its invariants.
//
// An allocation that spans companies has a block in each of them. Its block list says where they are, and the client caches that
// list. The backing address of a byte is its address in the company that stores it, and leases refer to backing addresses.
package leases
