// Package quorum is a node's part of the registers. It keeps the registers of which the node is a replica on disk, and
// answers the clients that coordinate reads and writes. It catches up on what it missed, and moves registers when
// their members change. docs/design/registers.md explains the whole; package register has the protocol.
//
//	REGTAG REGGET REGPUT ──▶ Keeper ── judge (register.Replica) ──▶ quorum/disk ── fsync ──▶ answer
//	REGCONF, directory ────▶   │  adopts a newer configuration, in the same order as puts
//	                           ├── catch up: sums of tags with a peer, then what is newer there
//	                           └── Move: fence, copy, done; on the node whose directory leads
//
//	QUORUM1  What is acknowledged or shown is on the disk.
//	QUORUM2  A put that was judged under an epoch is on the disk before the answer to a REGCONF that ended the
//	    epoch: both pass the store's one queue, in the order in which they were judged.
//	QUORUM3  A node forgets a register only when it keeps nothing of its shard in the newest configuration known.
//	QUORUM4  Nothing here waits for a failure detector.
//	QUORUM5  A permit of a signed register is sent only when its promise is on the disk.
//	QUORUM6  Where registers are signed, a peer's word is not taken: values come with certificates, configurations from the
//	    directory, and a move goes on without a member whose list is false.
//
// Signed registers (signed.go; package signed has the protocol) use the same store, with each value behind its certificate, and a
// second one for promises. lie.go is the fault that makes a node lie.
//
// The Keeper owns its goroutines; Close waits for them. Next: package client, which coordinates reads and writes.
package quorum
