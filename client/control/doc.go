// Package control is the client of the cluster's control plane: process supervision, membership changes and fault injection.
//
// The launcher is the program that started the nodes. Only it can start and signal their processes, or inject faults into
// their links, disks and clocks. A [Client] sends it requests by one of two routes:
//
//	Call ─┬─▶ direct (Pass): a node's pipe, or the launcher's port on this machine ─▶ launcher
//	      └─▶ relayed: one node after another, each of which calls its own Pass ────▶ launcher
//
// Three rules make this safe:
//
//   - A request keeps its client ID and request number on every route, and the launcher executes each number once (CLUSTER12
//     in package cluster). So Call may try another route whenever the outcome of an attempt is unknown.
//   - A node relays only by its direct route, so a request cannot loop.
//   - A reply from the launcher is marked with message.FromLauncher and is final, even if it is a refusal. After any other
//     reply, Call tries the next node.
//
// If no node has a launcher, requests fail with Unsupported.
//
// Programs use this package through client.Control, which embeds Client. Package admin has the operations that need no
// launcher.
package control
