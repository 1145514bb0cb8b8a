// Package directory is the replicated state machine of company 0, which holds the cluster metadata: the nodes, the companies and
// their owners. It is pure. Every node and client caches a copy and compares epochs to detect changes. Only these operations in
// the log of company 0 change it:
//
//	BOOT    records a node's start: its address and its boot count
//	RESOURCES  records a node's memory, and whether its disk is nearly full
//	RETIRE  gives a node that lost its disk a new incarnation, and adds a joining replica for each lost one
//	REPLACE records that a joining replica has become a voter, and unlists the replica that it replaces
//	ADMIT, DISMISS, GONE  add a node; start its removal; finish its removal
//	MOVE    starts a change of a company's owners, which REPLACE finishes
//	FOUND   creates a company
//	REPLICAS sets the number of replicas; the planner then proposes MOVE and REGLAYOUT
//	NEEDS   records how much memory each company needs
//	WIDEN   puts one more of the companies on the same hosts to use
//	RECOVER restarts a company that has permanently lost its majority from the state of one owner
//	REGCHANGE, REGDONE  start and finish a change of the nodes that store registers; RETIRE and REGRECOVER also start one
//	JOBADD, JOBDROP     add and remove the names of job modules
//	NAME    sets or removes the name of an address; from format 6 on, it changes the name index
//	UPGRADE raises the cluster's data format
//	KEEP, FORGET, SCHEDULE  add a snapshot to the list; remove one; set the snapshot schedule
//	RESTORE restarts all companies from a snapshot
//	MASTER  chooses a node to lead all companies that it owns
//	TABLEADD, TABLEDROP  add and remove tables
//	TABLEMOVE  starts, finishes or cancels a move of some of a table's slots to another company
//	REGKEY  changes the writers of signed registers
//	RECORD  stores or looks up the outcome of a keyed request; the directory itself does not change
//
// # Terms
//
//   - directory value: the message.Directory that nodes and clients copy. The state also has a name index and stored replies,
//     which they do not copy.
//   - planner: package ring, which the directory's leader runs to propose changes of placement.
//   - joining, leaving: an owner that is being added as a Raft learner, or is being removed.
//   - founders: the first replicas of a company, or of a new generation of it.
//   - members: the nodes that store registers. They have an epoch of their own, the register epoch.
//   - tag: a number that a company issues for one use of a name. See namesteps.go.
//   - span: the companies that a table may use, which are those with the lowest IDs.
//   - namespace: a table whose values are documents.
//   - generation: a counter of a company, which each restore or recovery raises.
//   - incarnation: a counter of a node, which grows each time that it starts again without its disk.
//   - program: a version of the dmalloc binary. Owners may run different ones, and must still reach the same state. That is why
//     newer behavior depends on the data format.
//
// Most functions return a company.Result. Its zero value means success, and any Code other than Done is a refusal. A function
// that only checks something is called as in "if why := check(); why.Code != message.Done { return why }". rules.go lists all the ways in
// which the data formats differ. ring.SetCapacities divides the nodes' memory among their companies, so it follows each change of owners or memory.
//
// # Invariants
//
//	DIRECTORY1  The epoch increases if and only if the directory value changes.
//	DIRECTORY2  A company never reuses a replica ID.
//	DIRECTORY3  A node whose boot count does not increase is refused, because its files are an older copy.
//	DIRECTORY4  A node has at most one voting and one joining replica in a company.
//	DIRECTORY5  The registers' epoch grows with every change of their members. Only the REGDONE of the epoch that started a
//	    change installs the next members, so data that was copied for another change does not count.
//	DIRECTORY6  A company's owners change one at a time, and the registers' members too. A planned change is refused if the
//	    directory has changed since. A user's change of the registers' members is refused if they are not the ones that the
//	    user saw.
//	DIRECTORY7  A node that is gone owns nothing, stores no registers and cannot return.
//	DIRECTORY8  A voter is never unlisted, and a non-voter never replaces another replica. To enforce this, REPLACE
//	    carries the current voters. A node deletes a replica that is no longer listed.
//	DIRECTORY9  A replica that Raft may count stays listed, even while it joins or leaves, unless its disk is lost.
//	    This matters because nodes delete unlisted replicas.
//	DIRECTORY10 The directory fits in one message, with space for the real addresses of its nodes.
//	DIRECTORY11 A company's generation increases only with RECOVER and RESTORE, each of which gives it new replicas.
//	DIRECTORY12 A name refers to one address, and an address has at most one name. A name in use is never reassigned.
//	    From format 6 on, an entry counts only while its company has the entry's tag, and a step that relies on a tag is
//	    refused once the company's generation has changed.
//	DIRECTORY13 The format never decreases. An operation of a newer format is refused until UPGRADE has raised it. So during a
//	    rolling upgrade, the owners that run the previous release understand everything in the log.
//
//	DIRECTORY14 RESTORE names every company, so either the whole heap is restored from one snapshot or none of it is.
//	DIRECTORY15 A table keeps its ID, key kind and slots. Each of its types accepts all values of the earlier ones. It
//	    has a pager if and only if its values are documents, and in that case only the pager can change.
//	DIRECTORY16 A namespace that is removed and re-created starts with its original placement, unless 256 others were
//	    removed since. Versions grow only within a company, and copies of a document ignore lower ones. If its keys have moved,
//	    the client that removes it first raises the versions of those first companies.
//	DIRECTORY17 A member of signed registers keeps one key forever, and the directory records in which epochs it was a member.
//	DIRECTORY18 Banning a writer starts a new register epoch.
//	DIRECTORY19 From format 6 on, a request is applied once. A duplicate within the window (dedup.go) gets the first reply.
//	DIRECTORY20 A table has at most one move in progress. Its span includes the target before any key moves, and never shrinks.
//	    Its slot map changes only when a move ends, and only if neither company has been restored or recovered meanwhile.
//	DIRECTORY21 A client that has not seen all moves of a table cannot drop it, because it would leave keys behind. Up to
//	    format 9, a client that does not know slot maps cannot take or restore a snapshot once keys have moved.
//	DIRECTORY22 From format 6 on, the index has all names, and the directory value lists at most message.MaxListedNames of them.
//	    MoreNames says that it lacks some. A listed name stays listed until its entry is removed.
//	DIRECTORY23 A company reports its pending tags together with its ended ones, and no other tag that it had issued by then can
//	    claim a name afterwards. So a late claim cannot bring back an entry that was purged and forgotten.
//	DIRECTORY24 A register move that gives up members ends by voiding what every node outside the new members has stored.
//	DIRECTORY25 The text of a refusal that the directory words in format 10 or later is local: owners may word it differently.
//	    Raft snapshots keep it for retries. The checksum omits it, and it counts toward eviction with a fixed size.
//	DIRECTORY26 Nothing that fails its checksum is served, copied into a new directory value or written to a snapshot. The
//	    method that meets it calls integrity.Fail. Scrub finds such damage in the parts that nobody uses.
//
// The state has the methods of package company's state (Apply, Read, Snapshot, Load) but shares none of its rules, so it is a
// package of its own. Next: package owner, which replicates both.
package directory
