// Package wait has the concurrency helpers that many packages share: a sleep that a context cancels, a parallel loop,
// a wake-up signal, and a timeout for each step of long work.
package wait
