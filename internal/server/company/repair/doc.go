// Package repair finds damage in the memory of this node's replicas, and repairs the replicas that package owner has withdrawn.
// It needs no command.
//
//	withdrawn ─▶ Reloading ─▶ Reloaded     the replica is started again from its own Raft snapshot and log (reload.go)
//	                 │
//	                 ├─▶ Replacing ─▶ Replaced     that has failed, so a new replica copies the other owners' data (replace.go)
//	                 └─▶ Unrepaired                neither is possible now; both are tried again, with backoff
//
// Each case of damage has a goroutine that takes it through these stages (service.go), and an entry in the node's status
// (cases.go). One more goroutine checks the checksums of all replicas, so that damage is also found where nobody reads (scrub.go).
//
//	REPAIR1  A reload needs no other node, and deletes nothing.
//	REPAIR2  A replica is replaced only while a majority of its company's voters are other, intact replicas that have applied as
//	    much as it has. Its files are deleted only after Raft has removed it.
//	REPAIR3  A replica that has been outvoted twice in a row never serves again, because its files reproduce the difference.
//	REPAIR4  A replica that differs from another, without a majority against it, is replaced only if its files are corrupt.
//
// Next: package placement, which carries out a replacement.
package repair
