// Package picture builds the cluster overview for user interfaces. The web page, the full-screen view `top` and the DOT drawings
// all render the same State, so they never disagree.
//
//	reports from nodes, launcher and failure detectors ──▶ Make ──▶ State ──▶ Diff ──▶ viewers, which Apply it to their State
//
//	PICTURE1  Applying the diff of two states to the first gives the second.
//	PICTURE2  Equal views give equal states, and equal states give equal bytes, because every list is ordered.
//	PICTURE3  A node is shown as alive only if it replied recently. The state says how old each part is.
//	PICTURE4  This package does not evaluate the cluster: the verdict, warnings and kill costs come from package health.
//
// Times are Unix milliseconds on the clock of the process that builds the state. Texts use the shell's terms.
//
// Next: package client, which gathers the input.
package picture
