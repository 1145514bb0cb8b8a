// Package keeper connects a node's replica of the registers (package quorum) to the node and the directory. Registers use leaderless
// quorums, so their requests pass no Raft log: the handlers give them straight to the replica. The directory only lists the nodes that
// store registers, and records whether any register has been written.
//
// Besides serving requests, the service:
//
//   - passes each directory to the replica;
//   - records the first use of registers in the directory, so that snapshots include them;
//   - cancels a restore that has paused writes, if its client has disappeared;
//   - migrates the registers when their members change, if this node leads the directory.
//
// The last three each run in at most one background task. docs/design/registers.md explains the design.
// Next: package quorum.
package keeper
