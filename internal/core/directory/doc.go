// Package directory is the state of company 0: the nodes, the companies and their owners. It is pure. Every node and client
// has a copy and compares epochs. Only the log of company 0 changes the directory.
//
//	BOOT    a node starts: its address, and how many times it has started
//	RETIRE  a node lost its disk: it gets a new incarnation, and a joining replica beside each lost one
//	REPLACE a joining replica has caught up and votes: the lost one leaves the list
//	ADMIT, DISMISS, GONE  a node joins; it shall leave; it has left
//	MOVE    a change of a company's owners begins; REPLACE ends it
//	FOUND   another company begins
//	RECOVER a company that has lost its majority for good begins anew from what one owner holds
//	REGCHANGE, REGDONE  the nodes that keep registers change; RETIRE begins such a change too
//	JOBADD, JOBDROP     the names of modules of jobs
//	NAME    an address gets a name, or loses it; from format 6 on, this changes the index of names
//	UPGRADE the cluster keeps a newer format from now on
//	KEEP, FORGET, SCHEDULE  the list of snapshots, and who adds to it
//	RESTORE all companies begin anew from a snapshot
//	MASTER  who leads all companies that it owns
//	TABLEADD, TABLEDROP  the list of tables
//	TABLEMOVE  a move of some of a table's slots to another company begins, ends or is cancelled
//	REGKEY  the writers of signed registers
//	RECORD  stores or looks up the outcome of a keyed request; the directory itself does not change
//
//	DIRECTORY1  The epoch grows with every change of the directory value and with nothing else.
//	DIRECTORY2  A company gives a replica id only once.
//	DIRECTORY3  A node whose boot number does not grow is refused: its files are an older copy.
//	DIRECTORY4  A node has at most one voting and one joining replica in a company.
//	DIRECTORY5  The registers' epoch grows with every change of their members. Only the REGDONE of the epoch that began a
//	    change puts the next members in place, so what was copied for another change does not count.
//	DIRECTORY6  A company's owners change one at a time, and the registers' members too. A planned change is refused if the
//	    directory has changed since. A user's change of the registers' members is refused if they are not the ones that the
//	    user saw.
//	DIRECTORY7  A node that is gone owns nothing, keeps no registers and does not come back.
//	DIRECTORY8  A replica that votes in its company does not leave the list. One that does not vote takes no other's place:
//	    REPLACE carries the replicas that vote. A node deletes a replica that the list had and has no longer.
//	DIRECTORY9  A replica that Raft may count stays on the list, whether it joins, leaves or neither, unless its disk is lost.
//	    Nodes delete replicas that are not on the list.
//	DIRECTORY10 The directory fits in one message, with room for the real addresses of its nodes.
//	DIRECTORY11 A company's generation grows with each RECOVER and RESTORE and with nothing else; its owners begin anew then.
//	DIRECTORY12 A name stands for one address, and an address has at most one name. A name that is taken stays where it is.
//	    From format 6 on, an entry counts only while its company has the entry's tag, and a step that relies on a tag is
//	    refused once the company's generation has changed.
//	DIRECTORY13 The format never goes back. An operation of a newer format is refused until UPGRADE has raised it. So an
//	    older program that opens the cluster knows everything in its log.
//
//	DIRECTORY14 RESTORE names every company, so the whole heap is of one snapshot or none of it is.
//	DIRECTORY15 A table keeps its id, its kind of key and its slots. Each of its types takes all values of those before. It
//	    has a pager if and only if its values are documents, and only the pager changes then.
//	DIRECTORY16 A namespace that is removed and made again starts with the placement that it first had, unless 256 others were
//	    removed since. Versions grow only within a company, and copies of a document ignore lesser ones. If its keys have moved,
//	    the client that removes it first raises the versions of those first companies.
//	DIRECTORY17 A member of signed registers has one key for ever, and the directory knows in which epochs it was a member.
//	DIRECTORY18 Shutting a writer out begins an epoch of the registers.
//	DIRECTORY19 From format 6 on, a request is applied once. A duplicate within the window (dedup.go) gets the first answer.
//	DIRECTORY20 A table has at most one move in progress. Its span includes the target before any key moves, and never shrinks.
//	    Its slot map changes only when a move ends, and only if neither company has been restored or recovered meanwhile.
//	DIRECTORY21 Once keys have moved, a client that does not know the slot maps cannot drop a moved table, or take or restore
//	    a snapshot. It would leave keys behind, or lose the maps.
//	DIRECTORY22 From format 6 on, the index has all names, and the directory value lists at most message.MaxListedNames of them.
//	    MoreNames says that it lacks some. A listed name stays listed until its entry is removed.
//	DIRECTORY23 A company reports its pending tags together with its ended ones, and no other tag that it had issued by then can
//	    claim a name afterwards. So a late claim cannot bring back an entry that was purged and forgotten.
//
// The state has the methods of package company's state (Apply, Read, Snapshot, Load) but shares none of its rules, so it is a
// package of its own. Next: package owner, which replicates both.
package directory
