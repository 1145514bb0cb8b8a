// Package registers implements leaderless atomic registers with the ABD protocol (Attiya, Bar-Noy and Dolev, 1990), in its
// multi-writer form (Lynch and Shvartsman, 1997), and with membership changes. Section 6 of package message specifies the wire
// format, and docs/design/registers.md describes the role of each package.
//
//	write   GET TAG ── a quorum replies ──▶ highest + 1, own ID ──▶ PUT ── a quorum has it ────▶ done
//	read    GET ────── a quorum replies ──▶ highest ── not on a quorum ──▶ PUT (write-back) ───▶ done
//	                                           └────── on a quorum: one round ─────────────────▶ done
//	copy    GET ── enough old replicas to intersect every quorum ──▶ highest ──▶ PUT to a new quorum ──▶ done
//
// # Terms
//
//   - A member is one incarnation of a node. A node that loses its disk becomes a different member.
//   - A configuration lists the members, and an epoch is the version number of a configuration.
//   - A group is the set of members that are replicas of one register. During a membership change there are two groups, the old
//     and the new, and an operation needs a quorum of each.
//   - A quorum is a majority of all replicas in a group, including failed ones.
//   - A tag is the version of a value. It has a timestamp (TS), the writer's ID and the writer's operation number (Op), and tags
//     are compared in that order. A register that was never written has the zero tag.
//   - A phase, or round, is one request to the replicas together with their replies.
//   - The driver is the caller of an Operation. It sends the requests, and passes the replies back.
//   - A planted bug, or variant, is a deliberate mistake that a test enables to show that it is detected (variant.go).
//
// # Invariants
//
//	REGISTER1  Any two quorums share a replica that still has what it acknowledged. Quorums are counted over all members, and a
//	    member that loses its disk becomes a different member.
//	REGISTER2  A write's tag is higher than the tag of every write that completed before it began.
//	REGISTER3  A tag identifies one value. A write chooses its tag once, regardless of retries, and the value stored under a
//	    tag never changes. A replica's tag for a register never decreases.
//	REGISTER4  A read returns a value only after it is stored on a quorum, under its original tag.
//	REGISTER5  A reply counts once, and only in the phase and epoch that it names.
//	REGISTER6  A replica acknowledges and returns only what is on its disk.
//	REGISTER7  A replica that has adopted an epoch completes no request of an older epoch, whether it arrives later or is
//	    waiting for the disk. Once Fenced is true, the old quorums can complete nothing more, and a copy reads all that they
//	    completed.
//	REGISTER8  No reply counts toward a write whose timestamp is at most that reply's floor, which is the timestamp of the last
//	    restore. Such a write chooses a new tag, as the only exception to REGISTER3, or fails.
//
// # Driving an operation
//
//	o := registers.NewWrite(registers.Call{…}, writer, op, value)
//	send(o.Start())
//	for !o.Done() {
//		select {
//		case r := <-replies:
//			if r.Rejected && r.Config != nil {
//				send(o.Restart(r.Config.Epoch, groupsOf(r.Config)))
//			} else {
//				send(o.Step(r))
//			}
//		case <-resend:
//			send(o.Resend()) // and, if the directory has a newer configuration, Restart
//		case <-ctx.Done():
//			// If o.Chosen(), the outcome is unknown. Otherwise nothing was or will be written.
//		}
//	}
//
// A driver may be waiting for replicas that a later membership change has removed. No reply reveals this, because replicas that
// have replied are not asked again. A driver that has waited for a while must therefore also check the directory.
//
// Replica is the server side: it decides how a node handles a request, and builds the reply. A membership change uses Fenced,
// Lists and NewCopy.
//
// # Testing
//
// The tests replay counterexamples to common incorrect simplifications of the protocol (CE1 to CE24), and explore every
// interleaving of two writers and two readers. They also run seeded simulations with crashes, lost disks and membership changes,
// and check the histories for linearizability. Each known mistake is then planted (variant.go), and both its counterexample and
// the simulation must detect it. With the build tag planted, Plant does the same for a whole node.
//
// The package does no I/O and reads no clock. The driver decides which replica to ask first, what to retry and when to give up;
// none of these choices affects safety. Such registers cannot support compare-and-swap. Replicas are trusted, so a Byzantine
// replica breaks the protocol; package signed tolerates one. Next: package company, which replicates bytes through a leader.
package registers
