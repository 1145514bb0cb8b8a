// Package catchup supports a replica that is far behind its company: one that replays its log after a start, or copies the log or a
// Raft snapshot from its leader. That work grows with the data, so no timeout can bound it.
//
// A [Meter] describes the progress of such work, so that callers can show it, and can keep waiting for as long as it advances. A
// [Backlog] keeps the replica from slowing down the company's writes meanwhile. [Followers] tells its leader which entries to keep.
//
// The package starts no goroutines. Next: package owner, which uses them.
package catchup
