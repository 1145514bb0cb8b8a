// Package raftstate shows how Raft works on one node. It records the elections that the node observes, and serves the requests
// behind `leaders`, `log` and `raft`: ELECTIONS, WHOISLEADER, LOG and STEP. None of them needs a majority.
//
//	RAFTSTATE1  The election history survives a restart, but nothing depends on it. The node does not sync its file, and
//	    starts with an empty history if the file is missing or damaged.
//	RAFTSTATE2  Raft never waits for that file. One goroutine, the service's Run, writes it after each election, and at least
//	    once a minute. A second goroutine samples when each leader was last heard.
//
// Next: package election, which merges the histories of all nodes, and package raftlog, which does so for their logs.
package raftstate
