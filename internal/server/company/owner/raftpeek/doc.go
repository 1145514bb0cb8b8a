// Package raftpeek reads the Raft state that Dragonboat keeps private: a replica's role, timers and vote count, a leader's next
// and match indexes, and whether the replica has work left. It uses reflection, and takes Dragonboat's own locks. Only
// DropDelayed changes anything.
//
// It depends on the names of fields in the pinned version. TestHoldStepsAnElection and TestSnapshotTransferLeavesNothingBehind in
// package integration use all of them.
//
// Next: hold.go in package owner, which steps a replica.
package raftpeek
