// Package fanout is the state machine of a client's watches on keys. It distributes the changes that the companies' feeds report
// to the watchers, and merges them with the pages in which each watcher reads the current state. Package internal/client/keywatch
// does the I/O, and docs/design/watches.md explains the protocol.
//
//	feeds ─▶ Board.Heard ─▶ one queue per watcher, with one entry per key ─▶ Board.Next
//	             Board.Task ─▶ the caller reads ─▶ Board.Synced, Paged, Loaded, Resumed
//
// The code uses these terms:
//
//   - A feed is the stream of one company's changes, and a cursor is a log index in it. A feed may lag behind the leader.
//   - A barrier waits until the feeds of a table's companies have reported everything that happened before the barrier began.
//   - The consumer is the program that takes a watcher's events.
//   - A position is the text with which a new watcher resumes where another has stopped. It holds the cursors of all feeds.
//
// A watcher first waits for a barrier (the phase syncing). It then reads the state page by page (reading) or, if it resumes, gets
// the changes since its position (replaying). From then on it only passes on changes (following).
//
// The package keeps these invariants:
//
//	FANOUT1  A watcher that takes its events and runs its tasks reaches the last state of its range.
//	FANOUT2  The versions that a watcher sees of one key never decrease, even across restarts and resumptions.
//	FANOUT3  A key that moves between companies causes no event.
//	FANOUT4  All queues together stay within a limit. The watcher with the largest queue loses it, and reads the state again.
//
// A Board is not safe for concurrent use.
package fanout
