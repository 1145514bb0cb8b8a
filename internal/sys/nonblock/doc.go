// Package nonblock reads and writes non-blocking descriptors without telling Go's scheduler about the system call.
//
// An ordinary system call wakes the runtime's monitor thread when the process has been idle. A process that answers one page fault
// at a time is idle before every fault, and would pay for that wake-up each time.
package nonblock
