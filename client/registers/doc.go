// Package registers is the client of leaderless, quorum-replicated atomic registers: the ABD protocol (Attiya, Bar-Noy and Dolev)
// and, for signed registers, the Byzantine fault-tolerant protocol BFT-BC.
//
// client.Heap embeds [RegisterClient], so programs call its methods on a Heap. The functions that take a RegisterClient are for
// package client and the cluster's own processes.
//
// The protocols are state machines without I/O, in internal/core/registers and internal/core/registers/signed. This package coordinates
// them: it sends their requests directly to the replicas, and adds timeouts, retries and changes of configuration.
//
//	read   query a quorum; if the tags differ, write the newest value back to a quorum
//	write  query a quorum for the newest tag; put the value under a greater tag
//
// For unsigned registers, a query goes to the nearest healthy quorum first, and is hedged to the other replicas if that is slow
// (coordinator.go, ranking.go). For signed registers, every round goes to all replicas, a write also collects a certificate, and
// the client reports evidence against replicas that lie (signed.go, signed_coordinator.go, audit.go).
//
// # Invariants
//
//   - Ranking, hedging and suspicion affect only latency. The state machine alone decides what a quorum is (REGISTER1).
//   - A write chooses its tag once, however often it is resent (REGISTER3). Under an idempotency key, the directory pins the tag
//     for retries by other processes.
//   - A client has at most one open signed write per register. It finishes an abandoned one before it starts the next (SIGNED6).
//   - An unsigned operation that gets timely replies starts no goroutine and creates no map or channel. Its coordinator returns to
//     a pool only if no request is in flight. TestRegisterAllocations enforces the allocation budget.
//
// The replicas' side is internal/server/registers/quorum. docs/design/registers.md and docs/design/signed.md describe the whole design.
package registers
