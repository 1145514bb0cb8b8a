// Package raftstate shows how Raft works on one node. It records the elections that the node observes, and serves the requests
// behind `leaders`, `log` and `raft`: ELECTIONS, WHOISLEADER, LOG and STEP. None of them needs a majority.
//
// A tenure is the time for which one node led a company in one term. A campaign is a candidate's attempt to get elected, and a
// ballot is one of its vote requests or a vote. The history has a node's tenures and campaigns. To tell when a tenure really
// ended, it also records when the leader was last heard.
//
//	RAFTSTATE1  The election history survives a restart, but nothing depends on it. The node does not sync its file, and
//	    starts with an empty history if the file is missing or damaged.
//	RAFTSTATE2  Raft never waits for that file. One goroutine, the service's Run, writes it after each election, and at least
//	    once a minute. A second goroutine samples when each leader was last heard.
//
// Next: package election, which merges the histories of all nodes, and package raftlog, which does so for their logs.
package raftstate
