// Package timing derives a node's timeouts from measured round trips and disk syncs, so that a slow network or disk makes a
// cluster slow, but not unavailable.
//
// Nodes that share a company send each other reports. A report has the sender's sync time and election timeouts. It also echoes the
// timestamp of the last report in the other direction, as NTP does, so a round trip is measured without a reply.
//
// The usual sync time is the median of the recent syncs. A sync is overdue while it takes clearly longer than that. "Usual"
// values ignore overdue syncs, and "current" values include them.
//
//	TIMING1  A node's election timeout is long enough for the fastest majority of each of its companies. A slow minority does not
//	    affect it while the others are alive.
//	TIMING2  A follower's timeout is at least that of its leader, whose heartbeats slow down with its ticks.
//	TIMING3  One slow sample has no lasting effect. A sync that is overdue extends the timeout only while it lasts.
//	TIMING4  Followers wait for a leader whose disk alone is slow, but only for maxLoneSync, or for syncsInARow times
//	    their own usual sync time if that is longer. Then they replace it.
//
// Safety does not depend on this package. A follower tells its leader how long a lease may last (OWNER20).
//
// Next: package latency, which takes the measurements and sends the reports.
package timing
