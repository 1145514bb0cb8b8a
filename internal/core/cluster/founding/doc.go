// Package founding decides what a node with an empty data directory does: create a cluster, finish an interrupted
// creation, or join a cluster that exists. It is pure. The caller asks the listed peers, and stores the outcome.
//
// The danger is a second cluster. Nodes that have lost their disks must never start an empty heap beside the real one.
//
//	             ┌─ a peer has a cluster ─┬─ its record lists this node's nonce ──▶ Adopt the record
//	ask all ─────┤                        └─ otherwise ───────────────────────────▶ Join; Claim says as which node
//	peers        ├─ all are new and have seen each other; this is the first one ──▶ Found
//	             └─ otherwise ────────────────────────────────────────────────────▶ Wait, and ask again
//
// A nonce identifies one data directory: a node generates and syncs it before it answers any request. The cluster's ID is a
// hash of all founders' nonces.
//
//	FOUNDING1  A cluster is created only if every listed node is empty, and reports that it has seen exactly these nonces in
//	    a finished survey. A majority is not enough, and neither is one survey, because a record can move between its
//	    answers. The reports prove that no disk had a record when the last nonce was generated, and that none is being copied.
//	FOUNDING2  Only the first node of the list creates a record, and the others copy it. So one set of data directories
//	    yields one record.
//	FOUNDING3  A node starts as a founder only with the data directory whose nonce is in the record, and only if no peer
//	    has seen that founder run. Any other directory joins as a new incarnation or as a new node, so it never votes in
//	    place of a replica whose log is lost.
//	FOUNDING4  A node does nothing until its own address leads to itself, and never claims the ID of a member that answers.
//
// Next: package daemon, which runs these rules.
package founding
