// Package demo is the sample load behind the shell's `demo`. It builds a small, fragmented heap with readable contents, keeps
// allocating, writing, reading and freeing while a user injects faults, and checks everything that it reads.
//
//	Start ──▶ build ──▶ turns, at random times ──▶ Stop ──▶ read back, free ──▶ Report
//	                    look up ─▶ read ─▶ check ─▶ sometimes allocate, write or free
//
// The demo is a client like those of a drill. It is connected in the same way, and package history checks its calls as it checks
// the cells of package workload. Those workloads store numbers, and must be told of every restore and of every other user of the
// heap. The demo stores text, and shares the heap with a user who may do anything.
//
// # Terms
//
//   - A slot is a name, such as demo-7, and a company. It has one block under that name, or none.
//   - The value of a slot is the version of the text in its block, or one of the constants in text.go.
//   - A turn reads and checks one slot, and then makes at most one change to it.
//   - A change is in doubt if it failed with an error that does not say whether it took effect.
//
// # Invariants
//
//	DEMO1  The demo reads, writes and frees only allocations that it made. It recognizes one by its name's tag, and the company
//	    checks that tag in the log entry of each change. An address or a name that somebody else has reused is therefore safe.
//	DEMO2  A write or a free applies only if the block still has the contents that its turn has read. So it neither hides a loss
//	    nor replaces what the user has written, and it has no effect if it arrives late.
//	DEMO3  A request has no deadline, so an outage causes a wait instead of a doubt. If a change is in doubt nevertheless, both
//	    outcomes are accepted, and the slot repeats the change until it is answered. The repetition goes to the same company, so
//	    its answer also settles any attempt that is in that company's log.
//	DEMO4  A slot that returns to an earlier value is a loss, unless the heap was restored. So is a block that disappears when its
//	    company is recovered. Any other missing block, and any text that the demo never wrote, is reported as another client's work.
//	DEMO5  A slot is finished only when the cluster has said that it has no block. That includes a block that a restore brought back.
//
// # Goroutines
//
// One goroutine builds each company's part of the heap, and then one runs each slot, so an unavailable company does not stop the
// load on the others. One more waits for them. Close ends them all.
//
// Next: package drill, which injects the faults itself.
package demo
