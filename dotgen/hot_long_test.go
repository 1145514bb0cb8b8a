//go:build long

package dotgen

import (
	"testing"

	"dmalloc/internal/testing/allocs"
)

// The frequently called operations allocate no more than they did before.
func TestAllocations(t *testing.T) {
	allocs.Test(t, hot(t)...)
}
