// Package raw runs Dragonboat without dmalloc, as a baseline for benchmarks. Its replicas run on loopback, with the same log
// and engine settings as a company (a shard, replicated by one Raft group). Each write is one proposal, and the state machine
// only counts them.
//
//	Start   runs all replicas in the caller's process
//	Serve   runs one replica per process; clients send it the same frames as they would send a node (server.go, client.go)
//
// In both modes, Raft messages use Dragonboat's own transport.
package raw
