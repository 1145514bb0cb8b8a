// Package wait has the concurrency helpers that many packages share: a sleep that a context cancels, a parallel loop,
// and a wake-up signal.
package wait
