// Package raftlog describes the Raft logs of a company's replicas, for the `raft` command and the dashboard. It is pure.
//
//	each node:   Raft state and the end of its log ──▶ Replica ─┐
//	             what it last heard from the others ─▶ Peers ───┼─▶ Assemble ──▶ View ──▶ Indexes
//	the caller:  its previous View ─────────────────────────────┘
//
//	RAFTLOG1  A view lists every owner. State that is not the replica's current answer has its age, and names its source.
//	RAFTLOG2  A view shows an entry in the log of an unreachable replica only if that replica reported it, or if Raft's Log
//	    Matching Property proves that it was there.
//	RAFTLOG3  The description of an entry contains no keys and no values.
//
// The replicas answer at slightly different moments, so under load a follower may appear to be ahead of its leader.
//
// Next: package raftstate, which answers the queries.
package raftlog
