// Package memdir gives tests temporary directories in memory. The clock of testing/synctest stands still during a sync, so syncs to
// a real disk would take most of a test's time. Package powerfs shows what a missing sync would lose.
//
// A test of how much disk space files occupy should use t.TempDir instead.
package memdir
