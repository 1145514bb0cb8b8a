// Package daemon is the process around one node: it opens the ports, finds out which node this is, starts it, and stops
// it. A node gets its identity in one of three ways, and the rest of the start is the same code (process.go):
//
//	Launched    a launcher sends the configuration and the peers' addresses on standard input (launched.go)
//	Standalone  --peers: an empty node waits for the listed nodes, then creates or joins their cluster (enter.go)
//	            --join:  an empty node asks a member for a new ID (join.go)
//
// log.go formats the log, reload.go handles SIGHUP, and notify.go reports to systemd.
//
// A standalone node stores the outcome in join.json (membership.go). With that file, it starts immediately, and package
// discovery looks for the others.
//
// # Terms
//
//   - An empty node is one whose data directory belongs to no cluster yet. Its nonce is a random number that identifies that
//     directory. A member is a node that has an ID in a cluster, and the founders are the members that created it.
//   - A survey is one round in which an empty node asks all its peers for their state.
//   - A node's boot number counts its starts. To announce a start is to send that number to the directory.
//   - "The directory" by itself is the replicated cluster metadata.
//   - A guard (auth.Guard) checks the tokens of callers on the message port. A node that requires no tokens has a nil guard,
//     and admits only its own Unix user and root unless it runs with --insecure.
//
// # Invariants
//
//	DAEMON1  The nonce is synced before the node answers anybody, and its ID and incarnation before it creates a log.
//	DAEMON2  A node whose join.json says that it has run does not start without its other files. Without its log, it
//	    could vote twice in a Raft term.
//	DAEMON3  A node with data never exits because its peers are unreachable.
//	DAEMON4  A node that joined a cluster with tokens does not start without tokens.
//	DAEMON5  A node stores a boot number before it announces that start. If the directory has a later one, the files are an
//	    older copy, and never start again (copies.go).
//	DAEMON6  Only an error that a restart cannot fix counts as an invalid configuration. A disk error is a Failure, and a crash ends
//	    the process with SIGABRT.
//
// While an empty node waits, a lobby (lobby.go) serves its two ports; closing the lobby waits for its goroutines.
//
// Next: package founding, which has the rules for empty nodes; package node.
package daemon
