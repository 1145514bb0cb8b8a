// Package slow marks the tests that `go test -short` skips, so that the quick loop stays under two minutes.
//
// A test is slow if it starts processes, waits for timers, or computes for more than about half a second. CI runs
// without -short, so no test is lost.
package slow
