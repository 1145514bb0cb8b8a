// Package slow marks the tests that the quicker test commands skip.
//
//	go test -short        skips a test that starts processes, waits for timers, or computes for more than half a second
//	go test               skips a long test: an exhaustive search, or one of the many tests of real processes
//	go test -tags long    skips nothing
//
// CI runs all of them. A file that has only long tests carries the build tag itself, so that it is not even compiled.
package slow
