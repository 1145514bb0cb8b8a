// Package service is the plug-in interface between a node and its features. A feature, such as snapshots or leases, lives
// in a package of its own, reaches the node only through a [Host], and describes what the node must call as a [Service].
//
//	                 Handlers, Applied, Restored, Learn, Tick, Run, Close
//	node ──▶ Set ───────────────────────────────────────────────────────▶ feature
//	  ▲                                                                      │
//	  └───────────────────────────────── Host ◀──────────────────────────────┘
//
// There is no registration at init time: node/services.go lists the services, and that order is the order of every hook.
// What only one feature needs is an argument of its constructor, not a method of Host.
//
// A feature lists an operation in its Handlers only if no other feature handles it first. Where several features take turns, as
// for MALLOC or a table put, each exports a [Stage], and node/paths.go connects the stages with [Chain].
//
//	SERVICE1  An operation has at most one handler. NewSet fails otherwise, so the node does not start.
//	SERVICE2  Hooks run in the order of the list, and Close in the reverse order.
//	SERVICE3  A Set never changes after NewSet. Looking up a handler or calling a hook takes no lock and allocates nothing.
//	SERVICE4  A service that stores the cluster's data has a Missing hook. Health, readiness, removals and wipes rely on it.
//
// There is no goroutine here. Next: package receipts, a small service, and "The path of a request" in package node.
package service
