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
// # Terms
//
//   - A tag is the version of a register's value. It orders the writes by a counter (TS), then by writer and by operation.
//   - A member is a node that stores registers, in one incarnation. A node that has lost its disk is a different member.
//   - The configuration (message.Registers) lists the members, and has an epoch. While the registers move to other nodes, its
//     field Next lists the new members.
//   - The registers are hashed into 1,024 shards. The placement assigns each shard its replicas, a subset of the members. A
//     register has one such group of replicas, or two during a move: the old and the new one. An operation needs a quorum of each
//     group.
//   - A round is one request to the replicas, and the wait for a quorum of replies.
//   - To hedge is to send a query to the remaining replicas too, because the first ones are slow.
//   - A space is a range of register numbers: message.UserSpace for users, and message.JobSpace for job modules and notes
//     (notes.go).
//   - A liar is a replica of signed registers that breaks the protocol. Evidence is signed statements that prove it, and an audit
//     tests the replicas in order to obtain evidence. The trust (signed.Trust) has the members and keys by which signatures are
//     verified.
//   - A read-only client may not supply a value to a replica. Under `--acks all`, a write needs all replicas instead of a
//     majority.
//   - Labels such as REGISTER1 and SIGNED6 name the invariants of the two protocol packages.
//
// In the code, m is a request and a is its reply. rpc.Client.Directory returns the cached directory, Decided reads the current one,
// and Refresh takes it from any node. scope.Refuse fails if the context carries a transaction or a snapshot, in which registers
// cannot take part. A request's Length is set to message.KnowsLayouts to declare that the client knows how replicas are spread
// over zones and hosts. A node of the previous release relies on that declaration.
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
