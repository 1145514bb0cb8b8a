// Package probe is a program on shared memory that does what it is told. Drills and measurements start one for each node, because a
// process has one node, and a thread that waits in a fault cannot be cancelled.
//
//	Probe.Do ──an Order in JSON──▶ `dmalloc probe` ──loads, stores, atomics──▶ package mem
//
//	PROBE1  A probe does one order at a time. One that was given up may still happen, and the next is not sent before it has ended.
//	PROBE2  A SIGBUS is the error message.Lost, and the probe goes on.
package probe
