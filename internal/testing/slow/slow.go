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
