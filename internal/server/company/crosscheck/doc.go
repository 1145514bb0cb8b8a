// Package crosscheck makes the owners of a company compare their states. That finds what a replica's own checksums cannot: damage
// in the parts that have none, and a bug that stores wrong bytes with a right checksum.
//
// In a round, a replica captures its state at some log index, computes its fingerprint, and asks the other owners for theirs.
// Package verdict judges the votes. The owners meet at one index in one of two ways:
//
//	idle company  a replica captures its present state; an owner that is asked about its own present index does the same
//	busy company  a replica asks the leader to log a COMPARE, and every owner captures its state after that entry
//
// What a replica does with its verdict:
//
//	agreed    it serves requests
//	outvoted  it withdraws; package repair reloads it, and replaces it if it is outvoted again
//	tied      it withdraws, and is reloaded once
//	disputed  it keeps its files, takes part in Raft, and repeats the comparison
//
// Invariants:
//
//	CROSSCHECK1  A replica judges only itself, by votes that it has collected. No message orders a replica to withdraw.
//	CROSSCHECK2  A replica that has differed is in doubt until a majority agrees with it. It then refuses the requests of clients,
//	    and takes no Raft snapshot.
//	CROSSCHECK3  A Raft snapshot counts only if another voter had this replica's fingerprint after the snapshot was captured. The
//	    exceptions keep the log from filling the disk: see ConfirmSnapshot.
//	CROSSCHECK4  An idle company logs nothing and stays quiescent. Once its last change is compared, its owners exchange no
//	    messages either. Each only checks that its own fingerprint stays the same.
//	CROSSCHECK5  A node computes one fingerprint at a time. A replica holds at most two captured states: one that is being hashed,
//	    and one that waits.
//
// All of this begins with message.CompareFormat, because the nodes of earlier releases know neither operation. `verify` is
// separate: it reads every byte, and shares no state with this package.
//
// Each round has one goroutine, and one more for each peer. The node waits for them when it stops.
//
// Next: package repair, which reloads or replaces a withdrawn replica.
package crosscheck
