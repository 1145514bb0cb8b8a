// Package keywatch watches stored keys. Table watches and lock waiters are built on it.
//
//	poller, one per company ─▶ FEED ─▶ Hub ─┬▶ Notifier.C
//	                                        └▶ fanout.Board ─▶ Watch.Next
//	barriers, pages and reads ─▶ GET, SCAN to the leaders ─┘
//
// A [Notifier] only signals that one key may have changed, and sends no requests of its own. A [Watch] delivers the state of a
// range and then its changes; package fanout decides what it reads and what it reports.
//
// All watches and notifiers of a [Hub] share one long poll per company, which asks only for their tables. A quarter of a second
// after the last of them has been closed, the Hub has no goroutines and sends nothing. docs/design/watches.md has the design.
//
// # Terms
//
//   - A feed is the stream of one company's changes, and a cursor is a log index in it. After a gap, the changes up to the new
//     cursor are unknown.
//   - The Board (fanout.Board) is the state machine of all watches. It asks for I/O with tasks (tasks.go).
//   - A barrier waits until the feeds of a table have reported all changes that were made before it began (barrier.go).
//   - A subscriber is a Watch or a Notifier.
//   - The marker is an internal key that is set when a table is dropped. The placement record is one that changes when its keys
//     move.
package keywatch
