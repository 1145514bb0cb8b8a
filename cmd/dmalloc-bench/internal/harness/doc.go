// Package harness benchmarks clusters of real processes against other systems, and at increasing scale.
//
//	Comparison   dmalloc-bench compare: implements compare.Bench
//	Scaling      dmalloc-bench scale: implements scale.Bench
//	Sizing       dmalloc-bench scale --keys and --heap: runs scale's steps through the shell
//	Programs     this executable, which runs each measurement in a child process, and the dmalloc that is measured
//
// Terms: a peer is a system under test, named as in package peer. A heap is a peer that is a dmalloc cluster, and a server is
// any other. A task is one measurement on one peer, and a row compares two tasks (package compare). An order describes a task to
// a client process.
//
//	HARNESS1  However a measurement ends, its processes exit and its files are deleted.
//
// Goroutines: a measurement's meter. It ends when the stop function that started it is called.
//
// Next: packages compare and scale, which define the benchmarks and evaluate the results.
package harness
