// Package events writes the changes of a cluster to a node's log: elections, nodes that come and go, replicas that move, space
// that runs out, and damage. The node shows a [Recorder] its current view from its reconcile loop, and the recorder logs the
// difference from the previous one. Elections and repairs are too brief for that, so the node reports them with [Elected] and
// [Repair]. The package has no goroutine and sends no message.
//
//	EVENTS1  An unchanged view logs nothing, so a lasting condition has one line when it begins and one when it ends.
//	EVENTS2  Changes of the directory are logged from the first directory that records this start of the node. Earlier ones
//	    are a replay of the Raft log.
//	EVENTS3  A capacity warning ends only when there is a margin, so usage that hovers at the limit logs one line.
//
// Next: package daemon, which formats the log.
package events
