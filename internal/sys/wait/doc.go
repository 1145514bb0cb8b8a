// Package wait has the concurrency helpers that many packages share: a sleep that a context cancels, a parallel loop,
// a wake-up signal, a background task that runs once at a time, a mutex for virtual time, and for long work a timeout for each
// step and reports of progress.
package wait
