// Package health analyzes a cluster's availability from the status of each node: what is usable, what is not, and which nodes
// must return. It needs no quorum, because the caller queries every node directly and passes in the replies.
//
//	View   the directory, the nodes' replies, the launcher's process states, clocks
//	  │
//	  ├─ companies   serving owners among the voters ────────┐
//	  ├─ registers   reachable replicas, by shard ───────────┼─ need: any k of these nodes
//	  └─ nodes       state, suspicion, disk, clock           │
//	  ▼                                                      ▼
//	Report: a one-line verdict and details     minimalSets: the smallest sets that satisfy every need
//
// Terms:
//
//   - A node answers if it has replied to the status request and is still alive. An owner serves if its node answers and its
//     replica is running.
//   - The verdict is the report's one-line summary. Functions that return "parts" return clauses of it.
//   - A need describes something unavailable that would become available if any k of some nodes returned (revive.go).
//   - A topology is a network in which only some pairs of nodes have a direct link, so that other nodes must relay. Without one,
//     the network is a full mesh.
//   - A cut is a link that drops all traffic.
//   - A domain is a zone or a host: a set of nodes that can fail together.
//   - An item is something that nodes must copy outside of Raft, such as a snapshot. A shortage is an item that a node lacks.
//   - The planner is the code that decides where replicas go (package ring).
//
// Invariants:
//
//	HEALTH1  Healthy means that every owner and replica is available and up to date, that each company has a leader that
//	    all of its owners can reach, and that no node is stopping or has a disk that hangs or is nearly full.
//	HEALTH2  Unavailable means that some company or register cannot be used now. Any other state is degraded.
//	HEALTH3  Each set in Revive restores everything that returning nodes can restore, and no smaller set does. If the search
//	    would take too long, the report has one sufficient set and says so. If the network is not a full mesh, a node
//	    counts as returned only if a path of live nodes leads to it.
//	    Partitioned nodes need no revival: the verdict names the injected faults and the command that ends each one.
//	HEALTH4  Equal views give equal reports, regardless of map iteration order.
//	HEALTH5  If a node without KillCosts dies, freezes or is cut off, every available company stays available.
//	HEALTH6  If the nodes that neither answer nor are known to be down could serve a company by themselves, Partial says so.
//	HEALTH7  Healthy also means that no node lacks a copy that is due, whichever service stores it.
//	HEALTH8  A running node is needed until the others have their copies. A copy that is failing or not yet due counts only if
//	    fewer than two owners have the item. A node that is down is needed if none has it. Lost items never count.
//	HEALTH9  A healthy cluster at several sites stays available without any one zone or host that CannotLose does not list.
//	HEALTH10 A node is ready only if it counts toward Tolerates in each of its companies. In a healthy cluster, every node that
//	    answers is ready once it has heard from its leaders.
//	HEALTH11 Unless a warning says otherwise, the nodes have space for the replicas of any one node, host or zone.
//	HEALTH12 A replica under repair does not count as a copy, and a dispute makes its company unavailable. A complete repair
//	    leaves only a warning.
//
// A report describes the recent past. A node that replies too late counts as unreachable.
//
// Next: package client, whose Status builds the View.
package health
