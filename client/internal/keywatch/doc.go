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
package keywatch
