// Package rig runs the benchmarks of `dmalloc bench` on a cluster of real processes. A [Session] prints rows as they finish.
//
// The package starts no cluster itself. Callers supply a [Cluster], which the session then closes.
//
// Goroutines: a measurement's clients, and lease renewal. They end before the function that started them returns, or when the stop
// function that it returned is called.
//
// Next: the program dmalloc-bench, which measures other systems too.
package rig
