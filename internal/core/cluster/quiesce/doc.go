// Package quiesce schedules the Raft ticks of a replica, so that a company without work can go idle (quiesce). Idle replicas get no
// ticks, so Raft sends nothing. The leader instead sends its followers a small idle heartbeat.
//
//	           no work for two election timeouts
//	leader    awake ───────────────────────────▶ idle: sends idle heartbeats, some of which request a reply
//	            ▲◀── work, an objection, or too few replies ──┘
//
//	           an idle heartbeat that matches the last Raft heartbeat
//	follower  awake ───────────────────────────▶ idle
//	            ▲◀── any other message, or silence: it gets the ticks that it missed ──┘
//
// A tick is one unit of Raft's logical clock, in which it counts its timeouts. An objection is a follower's reply that refuses
// to go idle.
//
//	QUIESCE1  A follower goes idle only on an idle heartbeat with the leader, term and commit index of its last Raft heartbeat.
//	    It objects to any other, so a lagging follower keeps its leader awake.
//	QUIESCE2  When a leader falls silent, an idle follower starts an election as soon, on average, as one that is awake.
//	QUIESCE3  A leader goes idle only after Raft has checked its quorum, and wakes when a majority does not reply.
//	QUIESCE4  A replica does not go idle while it has a pending request, because Raft counts timeouts in ticks.
//	QUIESCE5  A follower that has lost its connection to the leader waits only for the random part of the election timeout.
//	QUIESCE6  With Times.Textbook, no leader goes idle and QUIESCE5 does not apply, so Raft behaves as its paper describes.
//	QUIESCE7  Ticks slow down to match the timeout that the caller sets, and back off while elections fail. Idle heartbeats keep
//	    their rate.
//
// Safety does not depend on this package: Raft is safe with any clock behavior, and leases use a separate clock.
//
// Next: package owner, which delivers the ticks and sends the idle heartbeats.
package quiesce
