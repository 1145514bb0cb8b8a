// Package sysmon has the monitor thread of Go's runtime look up less often. A program imports it for that effect alone.
//
// While a process works, that thread wakes each 20 µs, and takes the processor from a goroutine that it finds in a system call twice.
// A node's calls are short, but longer than that: a write to a socket, a sync. So it pays for the wake-ups, and for threads that take
// over what their owner would have gone on with at once. Where nodes share processors, that is a fifth of their time.
//
// The runtime has no setting for it. Linux has: a thread's timer slack is how much later than asked it may be woken. The monitor gets
// 2 ms. No other thread does, so Go's timers are as exact as ever. The price: when all processors of a process are in
// long system calls at once, its other goroutines wait for up to twice the slack. So nothing is changed with one processor, or
// with GOMAXPROCS=1 in the environment.
//
// A thread can set only its own slack, and the threads that it makes inherit it. So the linker puts a function around pthread_create,
// which knows the monitor as the first thread that the runtime makes. Without cgo, and on other systems, the package is empty.
package sysmon
