// Package memfile wraps Linux's memory-backed files (memfd), in which mapd stores the state that must survive a crash of its worker.
// Methods without an error result panic on failure, so that the supervisor starts a new worker.
package memfile
