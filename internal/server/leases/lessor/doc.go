// Package lessor is the lease manager on a company's leader: it revokes and expires leases, and queues the requests
// that they block. It does the same for mapped allocations, which are leased to programs. Package holder is the other
// side, and docs/design/leases.md has the protocol and its rules.
//
// The replicated state decides who has a lease, but it has no clock and sends no messages. The lessor adds both.
// Every read and write of a heap company passes through [Lessor.Do], which submits it to the replica. If the replica
// refuses it for one of three temporary reasons, the request waits here and is submitted again:
//
//	blocked by   the lessor                                             waits    file
//	a lease      sends REVOKE, and proposes EXPIRE on consent           200 ms   lessor.go
//	a mapping    recalls the units in its response to a member's RENEW  2 s      recall.go, mappings.go
//	a freeze     waits until the snapshot or restore ends it (HOLD1)    2 s      freeze.go
//
// After that time the client gets the refusal and retries. Requests that wait for the same leased pages are served in
// order of arrival, and a new LEASE cannot overtake them.
//
// Terms:
//
//   - A mapping is an allocation that programs map as shared memory. Its members are the nodes on which they do so. One member,
//     the home, tracks which member has each page. The mapping's epoch increases when its members change.
//   - A unit is a group of pages of a mapping. The company lends units to the members, for reading or for writing. To recall a
//     unit is to ask the home to give up that loan, or to reduce it to reading.
//   - A mapping is unlinked once its name has been removed. Its allocation is then freed when the mapping ends.
//   - A scratch mapping is the heap of a parallel program. Its pages are not saved when it ends.
//   - A freeze is the pause of a company's writes for a snapshot or a restore. A token identifies it.
//
// The lessor upholds these rules:
//
//   - A lease expires only after 101 % of its length on this leader's clock, or with its holder's consent (LEASE13,
//     LEASE14). Package leases does the timing.
//   - Every expiry carries the leader's term, so the log rejects one from a deposed leader (LEASE4).
//   - The members of a mapping are renewed and expired by LENDER1 and LENDER2, in mappings.go.
//   - A request that waited while the process stalled is checked with Host.RejectLate before it is submitted again.
//
// Nothing here is persistent: a new leader restarts all timers from the replicated state. There are two goroutines, one
// for leases and freezes and one for mappings. When the node stops, they reply to the requests that still wait.
package lessor
