// Package nonblock lowers the latency of a process that answers one page fault at a time, and is idle before each of them.
//
// An ordinary system call notifies Go's scheduler, which wakes the runtime's monitor thread if the process has been idle. A call on a
// non-blocking descriptor returns at once, so the scheduler need not know of it. File and TryWrite therefore make raw system calls,
// which bypass the scheduler. Poller avoids another wake-up, that of the CPU, by polling briefly instead of sleeping.
package nonblock
