// Package memfile wraps Linux's memory-backed files (memfd). mapd consists of a worker process and a supervisor that replaces the
// worker after a crash, and it stores the state that must survive such a crash in these files. Methods without an error result panic
// on failure, so that the supervisor starts a new worker.
package memfile
