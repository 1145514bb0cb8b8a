// Package rig is the harness that benchmarks clusters of real processes: alone, against other systems, and at increasing scale.
// The bench command parses the flags and starts the clusters, and this package runs the measurements.
//
//	Session      bench mix, failover, allocations, file, registers, leases, growth: prints rows as they finish
//	Comparison   bench compare: implements compare.Bench
//	Scaling      bench scale: implements scale.Bench
//	Sizing       bench scale --keys and --heap: runs scale's steps through the shell
//	Program      this executable, which runs each measurement in a child process
//
// Terms: a peer is a system under test, named as in package peer. A heap is a peer that is a dmalloc cluster, and a server is
// any other. A task is one measurement on one peer, and a row compares two tasks (package compare). An order describes a task to
// a client process.
//
//	RIG1  However a measurement ends, its processes exit and its files are deleted.
//
// The package starts no cluster itself. Callers supply a Start function, or a Cluster, which the package then closes.
//
// Goroutines: a measurement's clients and meter, and lease renewal. They end before the function that started them returns, or
// when the stop function that it returned is called.
//
// Next: packages compare and scale, which define the benchmarks and evaluate the results.
package rig
