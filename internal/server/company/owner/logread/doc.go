// Package logread controls how Dragonboat reads a Raft log. Dragonboat reads in the goroutine that also commits writes, votes and
// sends heartbeats, so a long read stalls a whole company. The package limits the size of each read, and caches those that are
// slow and repeat. After a start, it reads the committed entries sequentially, which is much faster than Dragonboat's lookups.
//
// Each feature is a layer around Dragonboat's log store, tan, and overrides IterateEntries. That method appends the entries from
// index low up to, but not including, high to ents, and adds their bytes to size. It stops once size exceeds maxSize. Dragonboat
// interprets two values specially:
//   - It passes a maxSize of 0 only to look up the term of one entry.
//   - If the returned size is above maxSize, it accepts a result that ends before high. A layer that shortens a read must
//     therefore return at least maxSize+1.
//
// Next: logFactory.wrap in package owner, which lists all layers of the log.
package logread
