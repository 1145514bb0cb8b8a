// Package memnet is an in-memory network for tests that run under testing/synctest. A goroutine that waits for a real socket stops
// the virtual clock; one that waits here does not.
//
//	Host ── Dial ──▶ Conn ══ two buffered streams, each with latency ══ Conn ◀── Accept ── Host
//
// Connections behave like TCP: bytes arrive in order or not at all, a writer blocks when the peer does not read, and a fault delays
// data instead of dropping it.
//
//	fault            existing connections                       new connections
//	Block, Stall     hold their data until the fault ends       wait until the fault ends
//	Kill             are closed                                 are refused
//	PowerOff         go silent; are reset after Boot            wait until Boot
//	DropConnections  go silent at both ends; are reset by Boot  work
//
// A silent connection also fails by itself after KeepAlive, as one does whose keepalive probes get no answer.
//
// NewWide limits the bandwidth of each connection, and NewHostBehind that of all connections of one host together.
//
// The package starts no goroutines. Next: package testcluster, which runs nodes on this network.
package memnet
