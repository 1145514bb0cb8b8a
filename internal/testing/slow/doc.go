// Package slow marks the tests that the quicker test commands skip.
//
//	go test -short          skips a test that starts processes, waits for timers, or computes for more than half a second
//	go test                 skips the slowest of the ordinary tests (Thorough)
//	go test -tags thorough  omits only the long tests: exhaustive searches, and the many tests of real processes
//	go test -tags long      skips nothing
//
// CI always runs the third, and the long tests as its time allows. The only marker of a long test is the constraint "//go:build long" on its file. A long test that would take too
// long under the race detector has "long && !race".
package slow
