// Package rollback keeps a node that runs from an old copy of its files from deciding an election. Such a node has forgotten
// entries that it acknowledged, so it could form a majority with an owner that never had them.
//
// There are two kinds of copy:
//
//	copy taken               what reveals it                                     result
//	before the latest start  a peer remembers a start that it lacks (History)    the node exits
//	during the latest run    another owner has a more up-to-date log (RollCall)  that owner leads, and the node catches up
//
// # Invariants
//
//	ROLLBACK1  Files that lack a start which a peer has seen are outdated, however often the node has started from them since,
//	    up to HistoryLength times.
//	ROLLBACK2  Files with which the node has voted since are not outdated any more. The cluster may have built on that vote, so
//	    stopping the node would save nothing.
//	ROLLBACK3  After a full stop, a replica takes part in no election until all voters have answered, or the wait has ended.
//	ROLLBACK4  It supports no candidate whose log is behind that of a voter that answers.
//	ROLLBACK5  Both delays are bounded, unless the voter with the best log keeps making progress in loading its data.
//	ROLLBACK6  ROLLBACK4 holds until the replica has caught up with a leader, which may stop leading before that.
//
// The package only withholds messages, which Raft tolerates, so it cannot make a correct cluster unsafe.
//
// Next: package starts, which stores the histories, and package owner, which exchanges them and holds the roll call.
package rollback
