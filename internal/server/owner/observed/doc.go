// Package observed reconstructs the parts of a replica's Raft state that Dragonboat does not expose, from what the replica saves
// and receives: its vote and commit index, the progress of the other replicas, and why it campaigns.
//
// Nothing here affects Raft. Next: package raftstate, which reports it.
package observed
