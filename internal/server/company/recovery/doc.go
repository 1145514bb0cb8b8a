// Package recovery decides when a node's replica may serve after its company has been recovered or restored.
//
// Both start a new generation of the company: a new Raft group. Its first members, the founders, start from a saved copy of the data,
// the initial state. Three things could then go wrong, and the node asks this package about each before it serves a request:
//
//	a replica of the old generation serves stale data   [Service.InCurrentGeneration]
//	a node keeps reading under a lease of the old one   [Service.RejectUnannounced], until [Service.Announce] has reached all nodes
//	a restore issues versions a second time             [Service.RejectReusedGeneration]
//
// The service also remembers why a founder has failed to start, for `status` and for redirects.
//
// It has no handlers and no hooks, because its steps belong at fixed places in a request's path (node/paths.go) and in the
// reconcile loop (node/reconcile.go). The initial states are recorded in the node's identity file, so node/initialstates.go saves
// and deletes them. docs/design/recovery.md explains the design. Next: package owner, which starts a replica from an initial
// state.
package recovery
