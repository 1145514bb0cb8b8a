package slow

import "testing"

// Skip skips the test under -short.
func Skip(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow; runs without -short")
	}
}

// Sequential is Skip for a test that calls the code from one goroutine, over many cases. It also skips the test under the
// race detector, which makes it ten times slower. The package must have another test with concurrent callers.
func Sequential(t testing.TB) {
	t.Helper()
	Skip(t)
	if race {
		t.Skip("sequential; runs without -race")
	}
}

// Rounds returns how often a test repeats a step: n times, or a quarter of that under the race detector, which needs to
// see each path only a few times.
func Rounds(n int) int {
	if race {
		return (n + 3) / 4
	}
	return n
}

// Thorough is Skip for a test that needs more than a second of processor time. It also skips the test without the tag thorough or long.
func Thorough(t testing.TB) {
	t.Helper()
	Skip(t)
	if !thorough {
		t.Skip("slow; runs with -tags thorough")
	}
}
