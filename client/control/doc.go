// Package control is the client of the cluster's control plane: process supervision, membership changes and fault injection.
//
// The launcher is the program that started the nodes. Only it can start and signal their processes.
// A [Client] sends it requests by one of two routes:
//
//	Call ─┬─▶ direct (Pass): a node's pipe, or the launcher's port on this machine ─▶ launcher
//	      └─▶ relayed: one node after another, each of which calls its own Pass ────▶ launcher
//
// Three rules make this safe:
//
//   - A request keeps its client ID and request number on every route, and the launcher executes each number once (CLUSTER12
//     in package launcher). So Call may try another route whenever the outcome of an attempt is unknown.
//   - A node relays only by its direct route, so a request cannot loop.
//   - A reply from the launcher is marked with message.FromLauncher and is final, even if it is a refusal. After any other
//     reply, Call tries the next node.
//
// Without a launcher, a node replies in its place (package controlplane): it removes nodes, upgrades the format, injects
// faults if it was started with --drills, and refuses the rest with Unsupported. A node that cannot tell whether the cluster
// has a launcher does so only after Call has tried all nodes, and has set message.WithoutLauncher.
//
// Programs use this package through client.Control, which embeds Client. Package admin has the operations that need no
// launcher.
package control
