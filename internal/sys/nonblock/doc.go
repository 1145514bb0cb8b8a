// Package nonblock shortens the wake-ups of a process that answers one page fault at a time, and is idle before each of them.
//
// An ordinary system call wakes the runtime's monitor thread when the process has been idle. File and TryWrite therefore use
// non-blocking descriptors without telling Go's scheduler. Poller polls briefly instead of sleeping.
package nonblock
