// Package sysmon makes the Go runtime's monitor thread wake up less often. Import it for its side effect.
//
// While a process is busy, the monitor wakes every 20 µs, and takes the processor (P) from any goroutine that it finds in the
// same system call twice. A node's system calls, such as socket writes and syncs, are short but take longer than that. The node
// therefore pays for the wake-ups, and for handing work to other threads just before the original thread would have continued.
// When nodes share CPUs, that costs a fifth of their time.
//
// The runtime has no setting for this, but Linux does: a thread's timer slack is how late the kernel may wake it. The monitor
// gets a slack of 2 ms. Other threads keep theirs, so Go's timers stay as precise as before. The cost is that when all processors
// are in long system calls at once, other goroutines wait for up to twice the slack. For that reason the package does nothing
// with a single CPU, or with GOMAXPROCS=1 in the environment.
//
// A thread can set only its own slack, which the threads that it creates inherit. So the linker wraps pthread_create. The wrapper
// gives the calling thread the slack that the new thread should have, creates the thread, and restores the caller's slack. It takes
// the first thread that the runtime creates to be the monitor. All later threads get the process's original slack, even those that
// the monitor creates. Without cgo, and on other systems, the package is empty.
package sysmon
