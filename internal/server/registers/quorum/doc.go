// Package quorum is the replica side of the registers, which use leaderless quorum replication (ABD). It stores the registers
// of which this node is a replica, and answers the clients, which coordinate reads and writes. It also repairs missed writes
// in the background (anti-entropy), and moves registers when the membership changes. docs/design/registers.md describes the
// design, and package registers implements the protocol.
//
//	REGTAG REGGET REGPUT ──▶ Server ── check the epoch (registers.Replica) ──▶ quorum/disk ── fsync ──▶ reply
//	REGCONF, directory ────▶   │  adopts a newer configuration, in order with the puts
//	                           ├── catch-up: compare shard digests with a peer, then fetch its newer values
//	                           └── Move: fence the old epoch, then copy; runs on the node that leads the directory
//
// # Terms
//
// Package registers defines member, epoch and tag, and package signed defines permit, promise and certificate. This package
// adds:
//
//   - A shard is one of the fixed parts into which package ring divides the registers. All its registers have the same replicas.
//   - A placement says which members are the replicas of each shard.
//   - A layout is the rule for computing the placement: the number of replicas, and the sites (zones and hosts) of the nodes.
//   - A member is fenced once it has durably adopted the epoch of a membership change, and so rejects requests of older epochs.
//   - A recovery (`recover registers`) is a membership change that gives up lost members instead of waiting for them.
//   - A liar is a replica that gives false replies.
//
// # Invariants
//
//	QUORUM1  A replica acknowledges or returns only what is durable.
//	QUORUM2  A put that was accepted in an epoch is durable before the reply to the REGCONF that ends that epoch. Both go
//	    through the store's single queue, in the order in which they were accepted.
//	QUORUM3  A node deletes a register only if it is not a replica of the register's shard in the newest known configuration,
//	    or under QUORUM8.
//	QUORUM4  Nothing in this package waits for a failure detector.
//	QUORUM5  A replica sends a permit for a signed register only after the corresponding promise is durable.
//	QUORUM6  With signed registers, a replica does not trust its peers. Values need certificates, configurations come from the
//	    directory, and a move continues without a member whose register list is false.
//	QUORUM7  After a start, a replica serves no value until it knows every earlier recovery. Otherwise the members that a recovery
//	    gave up could return together, and form a quorum of their old epoch.
//	QUORUM8  A node that a recovery left out deletes all its registers before it serves a later epoch.
//	QUORUM9  A read for a restore sees every put that the replica acknowledges without reporting the restore's pause or floor,
//	    unless that restore can no longer commit.
//
// Signed registers tolerate Byzantine replicas (signed.go; package signed implements the protocol). They use the same store,
// where each value follows its certificate, and a second store for promises. lie.go injects the fault that makes a node lie.
//
// The Server owns its goroutines, and Close waits for them. Next: package client/registers, which coordinates reads and writes.
package quorum
