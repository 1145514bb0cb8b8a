// Package probe is a helper process that accesses shared memory on command. Drills and benchmarks start one per node, because a
// process attaches to only one node, and because a thread that is blocked in a page fault cannot be cancelled.
//
//	Probe.Do ──a Command in JSON──▶ `dmalloc probe` ──loads, stores, atomics──▶ package mem
//
//	PROBE1  A probe runs one command at a time. An abandoned command may still take effect, and the next is not sent until it ends.
//	PROBE2  A SIGBUS is reported as the error message.Lost, and the probe keeps running.
package probe
