// Package injector keeps the injected faults of a cluster that has no launcher. Only nodes that were started with --drills
// take part.
//
// The faults cannot be stored in the directory, because a fault may cost the directory its majority, and `heal` must still work.
// So each node has a versioned copy in memory, and exchanges it with the others over client connections, which faults do not
// affect. The copy with the higher version wins.
//
//	request ─▶ any node ─ exchanges ─▶ forwards to the lowest node that answered ─▶ changes its copy ─▶ exchanges
//
// While a fault is active, each node repeats the exchange once a second. That reaches nodes that were down or paused.
//
//	INJECTOR1  A node without --drills never applies a fault, and a fault that would affect it is refused.
//	INJECTOR2  A request is executed once, whichever node receives it, because the copy includes the latest replies.
//	INJECTOR3  No fault is stored on disk, so all faults end when all nodes have stopped.
//
// Two goroutines, for expiry and for the repeated exchange, end with the node.
// An exchange has one goroutine for each node, and waits for them.
//
// Next: package faults, which parses and combines faults.
package injector
