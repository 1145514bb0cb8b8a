package slow

import (
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// Skip skips the test under -short.
func Skip(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow; runs without -short")
	}
}

// Long skips the test unless it was built with the tag long. .ci/run finds these tests by the text of the skip.
func Long(t testing.TB) {
	t.Helper()
	if !hasTag("long") && !hasTag("planted") { // the tests of planted bugs run other tests by name
		t.Skip("runs with -tags long")
	}
	Skip(t)
}

// hasTag reads the binary's build tags. A constant in a tagged file would make Go compile every test again for each tag.
func hasTag(tag string) bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), tag)
	})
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
