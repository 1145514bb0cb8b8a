// Package election records the leadership history of each company (a shard, replicated by one Raft group): which node led it
// in which period, and how long it had no leader. A tenure is a leader's uninterrupted period in one term. The package answers
// WHOISLEADER from this history. It takes no part in Raft's elections, and only records what one node observes of them.
//
//	Observe(company, term, leader or nobody, at)
//
//	         leader            nobody            leader of a later term
//	nobody ──────────▶ tenure ────────▶ gap ───────────▶ next tenure
//	                     └──────── leader of a later term ──┘  (no gap)
//
//	ELECTION1  Terms never decrease: an observation of a term below the highest seen is ignored.
//	ELECTION2  A term has at most one leader: the first one observed. Raft guarantees this, so a report of another is wrong.
//	    If the same leader is observed again within MaxSilenceMS, its tenure continues. Later, it begins another in the same term.
//	ELECTION3  The tenures of a company are ordered by term and do not overlap. Only the last may be open.
//	ELECTION4  Time never decreases: an event with an earlier time than the last one gets the time of the last one.
//	ELECTION5  A history holds at most MaxCompany + 1 companies, with maxTenures tenures and maxCampaigns campaigns each.
//	    The oldest are dropped first.
//	ELECTION6  The order of the merged histories does not matter.
//	ELECTION7  A tenure ends at the last sign that its leader led. Time that no node watched counts as a gap, never as a tenure,
//	    and ByNobody marks such a gap as an upper bound.
//
// A sign of a leader is evidence that it still led at some time: for a follower, a message from the leader, and for the leader
// itself, contact with a majority. A node reports signs with Heard, and what Raft says about the leader with Observe. Merge
// combines the histories of several nodes.
//
// A campaign is one node's attempt to win a term. Each node records the vote requests and votes that it sends or receives
// (Count). Explain combines the records of all nodes: a campaign gives a tenure its cause and votes. One without a tenure has
// failed, or is undecided if no record rules out its victory.
//
// A History has no clock: the caller passes the time in Unix milliseconds. Times below 1 are raised to 1, so that an end time
// of 0 can mark an open tenure. A History is not safe for concurrent use. Nodes learn of an election at different moments and
// have different clocks, so merged times are approximate.
//
// Next: package dotgen, which draws the history.
package election
