package quorum

import "dmalloc/message"

// A restore reads the registers for its undo snapshot, and later overwrites them. A write that completed in between would be lost.
// So each of those reads pauses writes on its replica, and every write quorum has such a replica (QUORUM9).
//
// The read names the directory epoch for which the restore is planned, and the pause lasts until the node knows a later one. By then
// the restore can no longer commit, or it has committed, and the node knows its timestamp, Directory.RegisterFloor.
//
// The pause is only in memory. A restarted replica serves nothing until the directory has recorded its start (QUORUM7), which
// raises the epoch.
//
// The replica refuses nothing, and only reports the pause and the floor. Writers heed them, whereas reads, moves and the restore
// itself go on.

// reportRestore adds the floor and the pause to a, the successful reply to m. The reply to a put must be built after its value has
// become visible.
func (k *Server) reportRestore(m, a *message.Message) {
	if k.cfg.Directory == nil || m.Register().Space != message.UserSpace {
		return
	}
	d := k.cfg.Directory()
	a.SetRegisterFloor(d.RegisterFloor)
	if upTo := k.pausedUpTo.Load(); m.Op == message.REGPUT && upTo >= d.Epoch {
		a.SetRegisterPause(upTo)
		raiseEpoch(&k.delayedUpTo, upTo)
	}
}

// DelaysWrites reports whether a pause is in force under d, and has met a write.
func (k *Server) DelaysWrites(d *message.Directory) bool {
	upTo := k.delayedUpTo.Load()
	return upTo != 0 && upTo >= d.Epoch
}
