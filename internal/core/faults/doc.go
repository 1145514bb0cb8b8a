// Package faults describes injected faults that last until they are healed, and computes their combined effect on each node. It
// does not inject them: package transport does that for links, and package faultfs for disks.
//
//	"slow 0 1 50ms" ─ Parse ─▶ Fault ─ Add ─▶ Set ─ For(node) ─▶ View ─▶ links, disk and clock of that node
//	                             ▲              │
//	                             └── String ────┴── saved as JSON, because faults outlive the nodes that they affect
//
//	partition 0,1|2,3   no frame passes between the groups; a node in no group keeps all of its links
//	partition 0>1       frames from 0 to 1 are lost; frames from 1 to 0 arrive
//	slow 0 1 50ms       frames between the two nodes are delayed by 50 ms in each direction
//	drop 0 1 10%        10% of the frames between the two nodes are lost in each direction
//	drop replies 2 30%  node 2 applies the changes that clients request, but drops 30% of its replies
//	disk full 2         writes to the disk of node 2 fail
//	disk slow 2 100ms   each sync of the disk of node 2 takes 100 ms longer
//	clock 2 +2s         the clock of node 2 is two seconds ahead
//	lie 2 old           node 2 returns old register values; or forged ones (other), none (silent), or a mix (split)
//	raft hold 1         the Raft timers of company 1 stand still, and its messages wait for the user (package stepping)
//
//	FAULT1  Parsing the result of String yields the same fault.
//	FAULT2  Faults combine into the same View in any order. A cut takes precedence, delays and clock offsets add up to their
//	    limits, and loss rates a and b give 1-(1-a)(1-b). Among lies, silent takes precedence, then split, then other.
//	FAULT3  A View describes only the frames that its node sends. A cut in both directions appears in the Views of both nodes.
//	FAULT4  IDs are never reused, even after a fault is healed.
//
// One-time events (kill, pause, corrupt) are not Faults. Next: package faultfs.
package faults
