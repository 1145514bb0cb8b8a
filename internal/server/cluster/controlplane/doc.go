// Package controlplane serves the launcher's requests on a node. It forwards them to the launcher if it can, and otherwise
// acts in the launcher's place:
//
//	NODEREMOVE, RAISE      change the directory, which the nodes and a launcher follow
//	FAULT, HEAL, FAULTS    go to package injector
//	all others             need the nodes' processes, and are refused with advice
//
// A node that joined by itself cannot tell whether other nodes have a launcher. It acts only if the client has looked
// for one and sets message.WithoutLauncher. A node that is certain acts at once, so that its answer does not depend on
// the nodes that are down.
//
// The directory's leader also removes nodes that were replaced (prune.go).
//
//	CONTROLPLANE1  A node forwards only by its direct route to the launcher, so a request cannot loop.
//	CONTROLPLANE2  The service has no state of a removal, so any node can continue one that another has begun.
//	CONTROLPLANE3  A node is removed automatically only if it is down, holds no data, and does not belong to a launcher.
//
// Each request has one goroutine, and pruning has at most one. The node waits for them.
//
// Next: package injector.
package controlplane
