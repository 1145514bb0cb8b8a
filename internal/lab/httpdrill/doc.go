// Package httpdrill is the part of a drill that uses the cluster as its users do: over HTTP, with idempotency keys, at any node.
//
//	scenario ──▶ session.change ──▶ any node     repeated until it is answered; some first attempts are abandoned or sent twice
//	    │              └──────────▶ repeats      at once, after later steps, and minutes later, each at a random node
//	    └─────▶ session.verify ───▶ any node     reads the state back and compares it with the scenario's model
//
// A scenario is a short sequence of requests on objects that only it uses. It repeats each change under one key until there is an
// answer, so it always knows what the state must be. Everything is therefore checked while the drill runs, and neither memory nor
// checking time grows with the length of the drill.
//
//	HTTPDRILL1  Every answer to a keyed request reports the same outcome, at any node, for at least five minutes.
//	HTTPDRILL2  An acknowledged change is visible at every node and was made once. A refused or repeated request changes nothing.
//	HTTPDRILL3  A name exists exactly as long as its allocation does, unless it is removed first.
//	HTTPDRILL4  A page of a table listing shows all of a transaction or none of it.
//	HTTPDRILL5  A conditional change succeeds if and only if its condition holds.
//	HTTPDRILL6  Every route that changes something is used by a scenario (scenarios.go) or has an exemption (routes_test.go).
//	HTTPDRILL7  A watcher of a table that resumes at any node reaches the current state, and sees no version go back.
//
// Two more kinds of clients run beside the scenarios. Probes write to every company through every node, and record when a company
// accepted nothing (probe.go); package drill decides whether the faults excuse that. With Config.FullHeap, a filler keeps the heap
// full or nearly full (filler.go).
//
// Goroutines: Run starts one for each client, one for each pair of a node and a company, one for the filler and one that refreshes
// the nodes' addresses. It waits for all of them. Next: package drill, which injects the faults and gives the verdict.
package httpdrill
