// Package group performs the requests of consecutive script lines together, before the shell runs those lines. The shell then runs
// each line as usual, and the command finds its result in an [Answer].
//
// A script relies on the order of its lines: it writes data and then a flag, or reads a flag and then data. A plain batch has no
// order, so a group takes effect at one instant instead.
//
//	GROUP1  A group of changes is one transaction. If it certainly changed nothing, the shell runs its lines one by one, which
//	    reports each error at its own line. If its outcome is unknown, every line fails and says so, and none is sent again.
//	GROUP2  A group of reads is a batch, followed by a read-only transaction which checks that all results held at one instant.
//	    If they did not, the shell runs its lines one by one.
//	GROUP3  Memory is not accessed in a group while a write lease exists. A transaction would revoke the lease, whereas a single
//	    request goes to its holder.
//
// Allocations are never in a group. A batch has no order and returns different addresses than single requests do, and in a
// transaction each allocation takes a log entry anyway.
package group
