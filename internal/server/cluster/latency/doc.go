// Package latency measures a node's disk syncs and its round trips to other nodes. It gives package timing, which has the rules, a
// clock, a lock and a network.
//
// The package starts no goroutines: the one that ticks Raft calls Step. Next: package owner.
package latency
