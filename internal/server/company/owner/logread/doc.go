// Package logread controls how Dragonboat reads a Raft log. Dragonboat reads in the goroutine that also commits writes, votes and
// sends heartbeats, so a long read stalls a whole company. The package limits the size of each read, and caches those that are
// slow and repeat. After a start, it reads the committed entries sequentially, which is much faster than Dragonboat's lookups.
//
// Next: logFactory.wrap in package owner, which lists all layers of the log.
package logread
