// Package pace decides when Raft's clock ticks for a replica. A company without work rests: its replicas get no ticks, so Raft
// sends nothing, and the leader tells its followers in a few bytes that it is still there. That is a lull.
//
//	           no work for two election timeouts
//	leader    awake ───────────────────────────▶ resting: lulls, of which some ask for an answer
//	            ▲◀── work, an objection, or too few answers ──┘
//
//	           a lull that repeats the last heartbeat
//	follower  awake ───────────────────────────▶ resting
//	            ▲◀── anything else, or no lull: it gets the ticks that it has missed ──┘
//
//	PACE1  A follower rests only on a lull that repeats the leader, term and commit index of the last heartbeat that it got. To
//	    every other lull it objects, so one that lags keeps its leader awake.
//	PACE2  A follower whose leader falls silent stands for election as soon, on average, as one that never rests.
//	PACE3  A leader rests only after Raft has checked its majority, and wakes when a majority does not answer.
//	PACE4  A replica does not rest while a request waits for it: Raft's timeouts are counted in ticks.
//	PACE5  A follower whose connection to its leader has ended waits only for the random part of the election timeout.
//
// Safety depends on none of this: Raft is safe whatever its clocks do, and leases have a clock of their own.
//
// Next: package owner, which gives the ticks and carries the lulls.
package pace
