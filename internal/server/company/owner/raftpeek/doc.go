// Package raftpeek reads the Raft state that Dragonboat keeps private: a replica's role, timers and vote count, a leader's next
// and match indexes, and whether the replica has work left. It uses reflection, takes Dragonboat's own locks, and changes nothing.
//
// It depends on the names of fields in the pinned version. TestHoldStepsAnElection in package integration reads all of them.
//
// Next: hold.go in package owner, which steps a replica.
package raftpeek
