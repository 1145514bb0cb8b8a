// Package ring decides where replicas are placed. It is deterministic, so every node computes the same placement from the same
// nodes without communication.
//
//	Owners    placement of one key          rendezvous hashing: each node has a weight for the key, and
//	                                        the R heaviest nodes own it
//	Replicas  placement of a register shard rendezvous hashing of the shard: see Place
//	Spread    copies of any kind            different zones first, then different hosts
//	Plan      companies of a new cluster    spread evenly over the circle below
//	Next      repair and rebalancing        the next change to the directory
//	Unplaced  prediction                    the repairs for which no node has space
//	NextStep  one company's reconfiguration the next Raft membership change
//	NextTransfer  leader balancing          the next leadership transfer
//
//	          node 0
//	       7         1        company 1 starts at node 0:  owners 0 1 2, led by 0
//	     6             2      company 2 starts at node 1:  owners 1 2 3, led by 1
//	       5         3        …
//	          node 4
//
// Nodes appear on the circle in ID order. Neighbors are in different zones or on different hosts where possible.
//
// # Terms
//
//   - planner: the rules of Next. The directory's leader proposes the changes that they return.
//   - site: the zone and the host of a node.
//   - Crowding: how many other copies share a copy's zone and host (spread.go). Lower is better.
//   - exposure: whether losing one zone or host would cost a company its majority (spread.go). Lower is better.
//   - load: the number of companies, other than the directory, that a node owns.
//   - share: the part of a node's memory that one of its companies may use. A company's capacity is its smallest share.
//   - need: a company's recorded usage, which its shares should cover. NEEDS records it.
//   - preferred leader: the first owner of a company.
//   - dead, down, away: three degrees of a node's unavailability; see Liveness.
//   - usable node: one that has started, and is not dead, leaving, gone or given up.
//   - final owners: the owners that a company will have when its current membership change has finished.
//   - joining, leaving: an owner that is being added as a Raft learner, or is being removed. The field Instead of a joining owner
//     is the replica that it replaces. A company is Changing while it has such an owner.
//   - members: the nodes that store registers.
//
// Company 0 is the directory, which uses no share of memory. Replica ID 0 means "no replica".
//
// # Invariants
//
//	RING1  Owners are distinct and are the nodes with the highest weights. The order of the argument does not matter.
//	RING2  Removing a node moves only the keys that it owned. Adding one moves only the keys that it receives.
//	RING3  In a plan, the replica counts of any two nodes differ by at most 1, and so do the numbers of companies
//	    of which they are the preferred leader. RING7 takes precedence over the replica counts.
//	RING4  A company's capacity fits on each owner, along with that owner's other replicas.
//	RING5  Next terminates. It never gives a company two owners on one node, or fewer than a majority of live owners. It
//	    moves a replica only off a lost node, to reduce Crowding, or because the counts of RING3 differ by 2 or more.
//	    The last two kinds of move increase neither Crowding nor exposure.
//	RING6  Wherever the steps of NextStep are interrupted, a majority of the company's voters has its log.
//	RING7  A new copy shares its zone with as few other copies as possible, and then its host. Once Next has finished with
//	    all nodes up, no company is Misplaced, unless its data does not fit elsewhere.
//	RING8  A node gets another replica only if the data passes Fit. A change that no user has requested also lowers no capacity
//	    so far that the company is nearly full, and moves no company to a node whose disk is nearly full.
//	RING9  The allowances of the nodes that share a machine or a cgroup fit into its memory together.
//
// The circle is even, but recomputing it for an added node would move more than RING2 allows. The directory therefore stores the
// initial plan and changes it one replica at a time.
//
// The package does no I/O, has no state and reads no clock. Next: package directory, which stores the plan.
package ring
